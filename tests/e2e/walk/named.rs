//! The walks that every soak repeats. `scripts/soak random` appends each seed that has failed.

use super::driver;
use super::settings::Settings;

macro_rules! walk {
    ($name:ident, $seed:literal) => {
        #[test]
        fn $name() {
            if let Err(failure) = driver::run(Settings::of_seed($seed)) {
                panic!("{failure}");
            }
        }
    };
}

walk!(seed_1, 1);
walk!(seed_2, 2);
walk!(seed_3, 3);
walk!(seed_4, 4);
walk!(seed_5, 5);
walk!(seed_6, 6);
