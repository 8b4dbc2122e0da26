//! Reads settings back from the unit or the manifest of a job that is installed.

use etcdha_model::ClientUrl;

fn words(text: &str) -> Vec<&str> {
    let words = text.split(|it: char| it.is_whitespace() || "=,\"'\\".contains(it));
    words.filter(|word| !["", "-"].contains(word)).collect()
}

/// Finds the value of `--endpoints`.
pub fn endpoints_in(text: &str) -> Vec<ClientUrl> {
    let values = words(text)
        .into_iter()
        .skip_while(|word| *word != "--endpoints");
    values.skip(1).map_while(|word| word.parse().ok()).collect()
}

/// Finds the value of each `--recipient`.
pub fn recipients_in(text: &str) -> Vec<String> {
    let words = words(text);
    let pairs = words.windows(2).filter(|pair| pair[0] == "--recipient");
    pairs.map(|pair| pair[1].to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_and_recipients_are_found_in_a_unit_and_in_a_manifest() {
        for text in [
            "ExecStart=etcdha --endpoints https://10.0.0.1:2379,https://[::2]:2379 \\\n --recipient age1a --recipient age1b",
            "- --endpoints\n- \"https://10.0.0.1:2379,https://[::2]:2379\"\n- --recipient\n- age1a\n- --recipient=age1b\n",
        ] {
            assert_eq!(endpoints_in(text).len(), 2, "{text}");
            assert_eq!(recipients_in(text), ["age1a", "age1b"], "{text}");
        }
        assert_eq!(endpoints_in("--s3-endpoint https://10.0.0.1:9000"), []);
    }
}
