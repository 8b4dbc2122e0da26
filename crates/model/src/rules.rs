//! The macro that defines the rules of every checker.

/// Generates the enum `Rule`, the explanation of each rule, and the reference page from a table.
///
/// The table starts with the page's opening. Its rows have one of two forms:
///
/// ```text
/// /// What the rule finds.
/// SwapOn "N002" "swap-on";
///
/// HiddenFile "M002" "hidden-file" Error
///     why "why it is a problem"
///     fix "what to do in general";
/// ```
///
/// The first is for checkers that choose the severity and the fix for each finding. There, an id
/// that consists of words needs no name. An id is never reused for another meaning.
#[macro_export]
macro_rules! rules {
    (
        $(#[doc = $about:literal])+
        table $opening:literal;
        $($(#[doc = $summary:literal])+ $variant:ident $id:literal $($name:literal)?;)+
    ) => {
        $crate::rules! {
            @define $(#[doc = $about])+ $opening;
            $($(#[doc = $summary])+ $variant $id $($name)?;)+
        }

        impl Rule {
            fn texts(self) -> Vec<(&'static str, &'static str)> {
                let summary = match self {
                    $(Self::$variant => concat!($($summary),+),)+
                };
                vec![("Found", summary.trim_ascii())]
            }
        }

        #[cfg(test)]
        #[test]
        fn each_summary_is_a_sentence() {
            for (_, summary) in Rule::ALL.iter().flat_map(|rule| rule.texts()) {
                assert!(summary.ends_with('.'), "{summary}");
            }
        }
    };
    (
        $(#[doc = $about:literal])+
        table $opening:literal;
        $($variant:ident $id:literal $name:literal $severity:ident
            why $why:literal fix $fix:literal;)+
    ) => {
        $crate::rules! {
            @define $(#[doc = $about])+ $opening;
            $($variant $id $name;)+
        }

        impl Rule {
            /// How bad a violation is.
            pub fn severity(self) -> $crate::Severity {
                match self {
                    $(Self::$variant => $crate::Severity::$severity,)+
                }
            }

            /// Why a violation fails or is unsafe.
            pub fn why(self) -> &'static str {
                match self {
                    $(Self::$variant => $why,)+
                }
            }

            /// What to do, in general.
            pub fn fix(self) -> &'static str {
                match self {
                    $(Self::$variant => $fix,)+
                }
            }

            fn texts(self) -> Vec<(&'static str, &'static str)> {
                let severity = self.severity().as_str();
                vec![("Severity", severity), ("Why", self.why()), ("Fix", self.fix())]
            }
        }
    };
    // What both forms have in common.
    (
        @define $(#[doc = $about:literal])+ $opening:literal;
        $($(#[doc = $summary:literal])* $variant:ident $id:literal $($name:literal)?;)+
    ) => {
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize, serde::Deserialize)]
        pub enum Rule {
            $($(#[doc = $summary])* #[serde(rename = $id)] $variant,)+
        }

        impl Rule {
            /// Every rule, in the order of the ids.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// The id, such as `M012`.
            pub const fn id(self) -> &'static str {
                match self {
                    $(Self::$variant => $id,)+
                }
            }

            /// The name, in kebab case. It is the id if the table gives none.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => [$($name,)? $id][0],)+
                }
            }

            /// Explains every rule.
            pub fn explanations() -> Vec<$crate::Explanation> {
                Self::ALL.iter().map(|rule| (*rule).into()).collect()
            }

            /// Renders the Markdown page that lists the rules.
            pub fn document() -> String {
                format!("{}\n{}", $opening, $crate::reference_table(&Self::explanations()))
            }
        }

        impl From<Rule> for $crate::Explanation {
            fn from(rule: Rule) -> Self {
                Self {
                    id: rule.id(),
                    name: Some(rule.name()).filter(|name| *name != rule.id()),
                    texts: rule.texts(),
                }
            }
        }

        impl std::fmt::Display for Rule {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.id())
            }
        }

        #[cfg(test)]
        #[test]
        fn ids_ascend_and_names_are_unique_and_in_kebab_case() {
            assert!(Rule::ALL.is_sorted_by(|one, next| one.id() < next.id()));
            let mut names = std::collections::BTreeSet::new();
            for name in Rule::ALL.iter().map(|rule| rule.name()) {
                assert!(name.chars().all(|c| c.is_ascii_lowercase() || c == '-'), "{name}");
                assert!(names.insert(name), "{name}");
            }
        }
    };
}
