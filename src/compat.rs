//! The paths that the pure libraries had in version 0.1.0, with the old names of renamed items.
//!
//! They only keep existing code compiling. Code in this repository uses the crates directly.

#![expect(
    missing_docs,
    reason = "the items are documented where they are defined"
)]

pub use etcdha_formats::bundle;

pub mod datadir {
    pub use etcdha_formats::datadir::*;
    pub use etcdha_formats::datadir::{
        BootstrapCluster as Founding, BootstrapMember as FoundingMember, Checksum as Sum,
        bootstrap_snap as founding_snap,
    };

    pub mod wal {
        pub use etcdha_formats::datadir::wal::bootstrap_segment as founding_segment;
        pub use etcdha_formats::datadir::wal::*;
    }
}

pub mod frontend {
    pub use etcdha_manifest::frontend::*;

    pub mod hosts {
        pub use etcdha_manifest::frontend::hosts::*;
        pub use etcdha_manifest::frontend::hosts::{
            BlockKind as Part, with_block as with, without_block as without,
        };
    }

    pub mod lint {
        pub use etcdha_manifest::frontend::lint::missing_name_finding as certificate_lacks;
        pub use etcdha_manifest::frontend::lint::*;
    }
}

pub mod manifest {
    pub use etcdha_manifest::dropped_client_urls as silenced;
    pub use etcdha_manifest::*;

    pub mod flags {
        pub use etcdha_manifest::flags::*;
        pub use etcdha_manifest::flags::{Argument as Word, ArgumentList as List};
    }

    pub mod lint {
        pub use etcdha_manifest::lint::*;
        pub use etcdha_manifest::lint::{RequiredEvidence as Wanted, required_evidence as wanted};
    }
}

pub mod model {
    pub use etcdha_model::*;
    pub use etcdha_model::{
        CheckedSpec as Checked, Diagnostic as Mistake, FaultScope as Concern,
        InvalidText as NoText, LocationError as PlaceError, MetricValues as Readings,
        ObjectLocation as ObjectPlace, PROMOTION_REPAIR_RELEASE as HEALS_PROMOTIONS,
        PatchRange as Span, Severity as LintSeverity, SnapshotLocation as SnapshotPlace,
        decode_text as text_of,
    };
}

pub mod pki {
    pub use etcdha_pki::*;
    pub use etcdha_pki::{BlockLocation as Place, RemoteKeyOps as Holder};

    pub mod check {
        pub use etcdha_pki::check::InaccessibleFile as ClosedFile;
        pub use etcdha_pki::check::*;
    }

    pub mod inspect {
        pub use etcdha_pki::Serial as SerialNumber;
        pub use etcdha_pki::inspect::*;
        pub use etcdha_pki::inspect::{
            BlockLocation as Place, IssuerMismatch as Why, ValidityStatus as Lifetime,
        };
    }
}

pub mod snapshot {
    pub use etcdha_formats::snapshot::*;
    pub use etcdha_formats::snapshot::{
        LeasesAndAuth as Tally, MetaBucket as Marks, MetaValueError as MarkError,
        ProgressFn as Watch, is_in_future as is_ahead, leases_and_auth as tally,
    };

    pub mod packing {
        pub use etcdha_formats::snapshot::packing::*;
        pub use etcdha_formats::snapshot::packing::{
            PackOptions as Packing, PackSummary as Packed, UnsupportedFormat as Foreign,
            is_snapshot_name as is_ending,
        };
    }

    pub mod restore {
        pub use etcdha_formats::snapshot::restore::*;
        pub use etcdha_formats::snapshot::restore::{
            BootstrapCluster as Founding, BootstrapMember as FoundingMember, ProgressFn as Watch,
            SnapshotSummary as Survey, bootstrap_segment as founding_segment,
            bootstrap_snap as founding_snap, predict_hash_kv as foretell_hash_kv,
            summarize as survey, verify_rewritten as prove,
        };
    }

    pub mod verify {
        pub use etcdha_formats::snapshot::verify::verify_contents as examine;
        pub use etcdha_formats::snapshot::verify::*;
    }
}
