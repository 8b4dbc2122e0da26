//! `render kubeadm`: adds the operator's own settings to a file for kubeadm, and stores it.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_planner::kubeadm_config::render::{
    KubeadmConfigError, KubeadmRequest, RenderedKubeadm, render_kubeadm_config,
};

use crate::Refusal;
use crate::config::kubeadm_file::read_user_config;
use crate::manifest::render::store_document;

/// Renders a file together with the settings in the file `kubeadm.config`, if there is one.
pub fn render_with_user_config(
    request: &KubeadmRequest<'_>,
) -> Result<RenderedKubeadm, KubeadmConfigError> {
    let Some(path) = &request.spec.kubeadm.config else {
        return render_kubeadm_config(request);
    };
    let unusable = |why| KubeadmConfigError::UserConfig {
        path: path.clone(),
        why,
    };
    let user = read_user_config(path).map_err(unusable)?;
    let mut spec = request.spec.clone();
    spec.kubernetes.version = spec.kubernetes.version.or_else(|| user.version());
    let mut rendered = render_kubeadm_config(&KubeadmRequest {
        spec: &spec,
        api: request.api.or(user.api()),
        ..*request
    })?;
    (rendered.text, rendered.notes) = user.added_to(&rendered.text, &spec).map_err(unusable)?;
    Ok(rendered)
}

/// Writes a file with mode 0600, because the operator adds a token to it. An identical file is left
/// alone; a different one is replaced only with `force`.
///
/// # Errors
/// If the file can't be read or written; a [`Refusal`] if a different one exists.
pub fn store_kubeadm_config(
    path: &Path,
    text: &str,
    force: bool,
) -> Result<Result<(), Refusal>, FileError> {
    const MODE: u32 = 0o600;
    store_document(path, text, MODE, force)
}
