//! The two one-line shell scripts that run on a host: one starts etcdha there, one removes it.
//!
//! Invariant: they contain no outside input, and no quote, backslash or newline that login shells
//! could interpret differently. They need only a POSIX `sh`, its usual tools and `gzip`, and use
//! `curl` if it is there.

/// The prefix of all our messages, which sets them apart from the output of login scripts.
pub(crate) const MARKER: &str = "etcdha-far-end";

/// The directories in which a host may keep the binary, best first. One must allow execution and be
/// writable by no other user. `$u` is the user ID.
const INSTALL_DIRS: &str =
    r#"/var/lib/etcdha/far "$HOME/.cache/etcdha" /var/tmp/etcdha-$u /tmp/etcdha-$u $extra"#;

/// Sets `$extra` to the directories that root has to create for the user. They are for hosts on which
/// all of the user's own places are mounted `noexec`.
const EXTRA_DIRS: &str = r#"extra=; [ $u = 0 ] || extra="/var/lib/etcdha-$u /opt/etcdha-$u""#;

/// Creates `$d` with sudo if it is a missing one of `$extra`, and removes such a directory if it is
/// empty. Both do nothing if sudo needs a password.
const WITH_SUDO: &str = r#"is_extra() { case " $extra " in *" $d "*) ;; *) false;; esac; };
    create() { is_extra && [ ! -e "$d" ] && [ ! -L "$d" ] && sudo -n install -d -o $u -m 700 "$d"; } </dev/null >/dev/null 2>&1;
    delete() { is_extra && sudo -n rmdir "$d"; } </dev/null >/dev/null 2>&1"#;

/// Checks that `$d` is ours and not a link. Otherwise another user could swap the file.
const OWN: &str = r#"own() { [ -O "$d" ] && [ ! -L "$d" ]; }"#;

/// Asks for the binary, and fetches it if the answer has a URL. Other hosts than ours may answer there,
/// so the digest is compared before anything runs it.
const FETCH: &str = r#"ask() { say wants $(uname -m) $(getconf GNU_LIBC_VERSION 2>/dev/null || echo $?); read -r length proof url || quit; };
    fetch() { curl -q -fsg --noproxy "*" --connect-timeout 2 -m 25 --max-filesize "$length" -o "$new" "$url" &&
    [ "$(sha256sum <"$new")" = "${proof##*/}  -" ]; } </dev/null >/dev/null 2>&1"#;

/// Receives the binary into `$d`, or reports why not. It always consumes the whole upload, because
/// the next directory requests it again.
const TAKE: &str = r#"take() {
    mkdir -p "$d" 2>/dev/null && own || { say skips "$d (not writable)"; return 1; };
    find "$d" -name ".new*" -mtime +0 -exec rm -f {} +;
    echo "exit 0" >"$new" && chmod 700 "$new" || { say skips "$d (full or read-only)"; return 1; };
    "$new" 2>/dev/null || { say skips "$d (noexec)"; return 1; };
    ask; until [ -z "$url" ] || fetch; do say not-fetched; ask; done;
    [ -n "$url" ] || head -c "$length" | { gzip -dc >"$new" || { cat >/dev/null; false; }; } || { say skips "$d (full, or no gzip)"; return 1; };
    "$new" node arrived $proof </dev/null >/dev/null 2>&1 || { say unfit $(uname -m); quit; };
    mv "$new" "$f" && say brought "$d"; }"#;

/// A script that finds the binary with this name, requests an upload if there is none, and execs it
/// as root.
pub(super) fn start(name: &str) -> String {
    line(&format!(
        r#"{EXTRA_DIRS}; {WITH_SUDO}; {OWN}; {FETCH}; {TAKE}; quit() {{ rm -f "$new"; exit 1; }};
        known() {{ for d in {INSTALL_DIRS}; do f=$d/{name}; own && [ -O "$f" ] && [ -x "$f" ] && return; done; }};
        bring() {{ for d in {INSTALL_DIRS}; do f=$d/{name} new=$d/.new$$; create; made=$?; take && return; own && rm -f "$new"; [ $made != 0 ] || delete; done; say nowhere $u; exit 1; }};
        known || {{ bring; find "$d" -name "etcdha-*" -type f -mtime +30 -exec rm -f {{}} +; }};
        [ $u = 0 ] && exec "$f" node serve;
        sudo -n true 2>/dev/null && exec sudo -n "$f" node serve;
        exec "$f" node become-root"#
    ))
}

/// A script that removes every copy, and prints how many there were.
pub(super) fn remove() -> String {
    line(&format!(
        r#"{EXTRA_DIRS}; {WITH_SUDO}; {OWN}; n=0; for d in {INSTALL_DIRS}; do own || continue; rm -f "$d"/.new*;
        for f in "$d"/etcdha-????????????????; do [ -O "$f" ] && rm -f "$f" && n=$((n+1)); done;
        rmdir "$d" 2>/dev/null || delete; done; say $n"#
    ))
}

fn line(script: &str) -> String {
    let script = Vec::from_iter(script.lines().map(str::trim)).join(" ");
    format!(
        r#"exec /bin/sh -c 'umask 077; u=$(id -u); say() {{ echo; echo {MARKER} "$@"; }}; {script}'"#
    )
}
