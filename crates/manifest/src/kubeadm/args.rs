//! Renders `extraArgs` as a map or as a list of names and values, depending on the API version.

use etcdha_model::ExtraArg;

use super::{KubeadmApi, KubeadmError};
use crate::flags::escaped;
use crate::yaml::Yaml;

/// Renders extra flags; `None` if there are none.
///
/// # Errors
/// A name is repeated, and the API version uses a map.
pub(super) fn extra_args(api: KubeadmApi, args: &[ExtraArg]) -> Result<Option<Yaml>, KubeadmError> {
    if args.is_empty() {
        return Ok(None);
    }
    let text = |text: &String| Yaml::text(text);
    // kubeadm writes it into a static pod's command as it is.
    let value = |arg: &ExtraArg| Yaml::text(escaped(&arg.value));
    if api.lists_arguments() {
        let item =
            |arg: &ExtraArg| Yaml::Map(vec![("name", text(&arg.name)), ("value", value(arg))]);
        return Ok(Some(Yaml::List(args.iter().map(item).collect())));
    }
    for (index, arg) in args.iter().enumerate() {
        if args[..index].iter().any(|other| other.name == arg.name) {
            let name = arg.name.clone();
            return Err(KubeadmError::Repeated { name, api });
        }
    }
    let named = args.iter().map(|arg| (arg.name.clone(), value(arg)));
    Ok(Some(Yaml::Named(named.collect())))
}
