//! The two lines of shell that run on a host: one starts etcdha there, one removes it.
//!
//! Invariant: nothing in them comes from outside. They hold no quote, backslash or line end that a login shell could read in its
//! own way, and need only a POSIX `sh`, its usual tools and `gzip`.

/// What every line of ours begins with: login scripts may say anything before.
pub const MARK: &str = "etcdha-far-end";

/// Where a host keeps the program, best first: where files can be executed, and nobody else can put another one. `$u` is the
/// user's number.
const PLACES: &str =
    r#"/var/lib/etcdha/far "$HOME/.cache/etcdha" /var/tmp/etcdha-$u /tmp/etcdha-$u"#;

/// In somebody else's directory, or behind a link, a file could be another one a moment later.
const OWN: &str = r#"own() { [ -O "$d" ] && [ ! -L "$d" ]; }"#;

/// Takes the program into `$d`, or says why not. All that is sent is read, whatever becomes of it: the next place asks again.
const TAKE: &str = r#"take() {
    mkdir -p "$d" 2>/dev/null && own || { say skips "$d (not writable)"; return 1; };
    find "$d" -name ".new*" -mtime +0 -exec rm -f {} +;
    echo "exit 0" >"$new" && chmod 700 "$new" || { say skips "$d (full or read-only)"; return 1; };
    "$new" 2>/dev/null || { say skips "$d (noexec)"; return 1; };
    say wants $(uname -m); read -r length proof || quit;
    head -c "$length" | { gzip -dc >"$new" || { cat >/dev/null; false; }; } || { say skips "$d (full, or no gzip)"; return 1; };
    "$new" node arrived $proof </dev/null >/dev/null 2>&1 || { say unfit $(uname -m); quit; };
    mv "$new" "$f" && say brought "$d"; }"#;

/// Looks for the program of this name, asks for it where there is none, and becomes it, as root.
pub(super) fn start(name: &str) -> String {
    line(&format!(
        r#"{OWN}; {TAKE}; quit() {{ rm -f "$new"; exit 1; }};
        known() {{ for d in {PLACES}; do f=$d/{name}; own && [ -O "$f" ] && [ -x "$f" ] && return; done; }};
        bring() {{ for d in {PLACES}; do f=$d/{name} new=$d/.new$$; take && return; own && rm -f "$new"; done; say nowhere; exit 1; }};
        known || {{ bring; find "$d" -name "etcdha-*" -type f -mtime +30 -exec rm -f {{}} +; }};
        [ $u = 0 ] && exec "$f" node serve;
        sudo -n true 2>/dev/null && exec sudo -n "$f" node serve;
        exec "$f" node become-root"#
    ))
}

/// Removes every copy, and says how many there were.
pub(super) fn remove() -> String {
    line(&format!(
        r#"{OWN}; n=0; for d in {PLACES}; do own || continue; rm -f "$d"/.new*;
        for f in "$d"/etcdha-????????????????; do [ -O "$f" ] && rm -f "$f" && n=$((n+1)); done;
        rmdir "$d" 2>/dev/null; done; say $n"#
    ))
}

fn line(script: &str) -> String {
    let script = Vec::from_iter(script.lines().map(str::trim)).join(" ");
    format!(
        r#"exec /bin/sh -c 'umask 077; u=$(id -u); say() {{ echo; echo {MARK} "$@"; }}; {script}'"#
    )
}
