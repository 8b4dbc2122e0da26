//! A macro for tables of check rules, each with an id, a name and a one-sentence summary.

/// Generates the enum `Rule` and its reference page from a table. An id is never reused for another
/// meaning.
#[macro_export]
macro_rules! rules {
    (
        $(#[doc = $about:literal])+
        table $opening:literal;
        $($(#[doc = $doc:literal])+ $variant:ident $id:literal $name:literal;)+
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize, serde::Deserialize)]
        pub enum Rule {
            $($(#[doc = $doc])+ #[serde(rename = $id)] $variant,)+
        }

        impl Rule {
            /// Every rule, in the order of the ids.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// The id: a letter and three digits.
            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$variant => $id,)+
                }
            }

            /// The name, in kebab case.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// What the rule finds, in one sentence.
            pub fn summary(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),+).trim_ascii(),)+
                }
            }

            /// Renders the Markdown page that lists the rules.
            pub fn document() -> String {
                let rows = Self::ALL.iter().map(|rule| {
                    format!("| {} | {} | {} |\n", rule.id(), rule.name(), rule.summary())
                });
                let head = "\n| Id | Name | Found |\n|---|---|---|\n";
                [$opening.to_owned(), head.to_owned()].into_iter().chain(rows).collect()
            }
        }

        #[cfg(test)]
        mod table {
            use super::Rule;

            #[test]
            fn ids_are_unique_and_sorted_and_names_are_kebab_case() {
                assert!(Rule::ALL.windows(2).all(|pair| pair[0].id() < pair[1].id()));
                for rule in Rule::ALL {
                    let kebab = |c: char| c.is_ascii_lowercase() || c == '-';
                    assert!(rule.name().chars().all(kebab), "{}", rule.name());
                    assert!(rule.summary().ends_with('.'), "{}", rule.summary());
                }
            }
        }
    };
}
