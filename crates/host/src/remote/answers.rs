//! What a host has answered during an [`Observation`](crate::Observation).
//!
//! The first read starts a survey: the agent makes the reads that the client is about to ask for,
//! and sends all results in one response. A read that the survey has missed is sent as usual.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use zeroize::Zeroizing;

use super::link::RpcError;
use super::wire::{self, Payload};
use crate::locked;

/// A larger answer is not kept.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// The result of a request, as a connection returns it.
pub(super) type Response = Result<(Payload, Vec<u8>), RpcError>;

/// A result or an error of the agent, and the bytes that came with it.
type Answer = (Result<Payload, Payload>, Zeroizing<Vec<u8>>);

#[derive(Default)]
pub(super) struct Answers {
    /// The requests for surveys, each with whether it has been sent. They are locked while one runs.
    surveys: Mutex<BTreeMap<Payload, bool>>,
    /// The answers, by request. An entry is locked while its request is under way.
    known: Mutex<HashMap<Payload, Arc<Mutex<Option<Answer>>>>>,
}

impl Answers {
    /// Has a survey run before the next read, unless its answers are here already.
    pub(super) fn add_survey(&self, request: Payload) {
        locked(&self.surveys).entry(request).or_default();
    }

    /// Calls `send` with each request for a survey that has not been sent. After a failure, the reads
    /// are sent one by one, and each reports its own error.
    pub(super) fn ensure_surveyed(&self, send: impl Fn(&str) -> Response) {
        for (survey, is_sent) in &mut *locked(&self.surveys) {
            if !std::mem::replace(is_sent, true)
                && let Ok((_, frames)) = send(survey)
            {
                self.import(&Zeroizing::new(frames));
            }
        }
    }

    /// An earlier answer stays, so that a command never sees two different ones.
    fn import(&self, mut frames: &[u8]) {
        let mut known = locked(&self.known);
        while let Ok(Some(((request, result), bytes))) = wire::receive(&mut frames) {
            let answer = Some((result, Zeroizing::new(bytes)));
            known.entry(request).or_insert(Arc::new(Mutex::new(answer)));
        }
    }

    /// Returns the earlier answer to a request, or else calls `send`.
    pub(super) fn get_or_send(&self, request: &str, send: impl FnOnce() -> Response) -> Response {
        let entry = Arc::clone(locked(&self.known).entry(request.to_owned()).or_default());
        let mut entry = locked(&entry);
        match &*entry {
            Some((Ok(result), bytes)) => return Ok((result.clone(), bytes.to_vec())),
            Some((Err(error), _)) => return Err(RpcError::Failed(error.clone())),
            None => {}
        }
        let response = send();
        *entry = match &response {
            Ok((_, bytes)) if bytes.len() > MAX_ANSWER_BYTES => None,
            Ok((result, bytes)) => Some((Ok(result.clone()), Zeroizing::new(bytes.clone()))),
            Err(RpcError::Failed(error)) => Some((Err(error.clone()), Zeroizing::default())),
            Err(RpcError::Lost(_)) => None,
        };
        response
    }

    pub(super) fn forget(&self) {
        // This waits for a survey that is under way, whose answers would otherwise stay.
        let mut surveys = locked(&self.surveys);
        surveys.retain(|_, is_sent| !*is_sent);
        locked(&self.known).clear();
    }

    /// Agent side: passes on each answer, as a frame for [`Self::ensure_surveyed`].
    pub(super) fn export(&self, send: &dyn Fn(&[u8])) {
        for (request, entry) in locked(&self.known).iter() {
            let mut frame = Zeroizing::new(Vec::new());
            if let Some((result, bytes)) = &*locked(entry)
                && wire::send(&mut *frame, &(request, result), bytes).is_ok()
            {
                send(&frame);
            }
        }
    }
}
