//! What a host has answered during an [`Observation`](crate::Observation).
//!
//! The first read starts a survey: the agent makes the reads that the client is about to ask for,
//! and sends all results in one response. A read that the survey has missed is sent as usual.

use std::collections::HashMap;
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
    /// The request for a survey, until it has been sent. It is locked while the survey runs.
    survey: Mutex<Option<Payload>>,
    /// The answers, by request. An entry is locked while its request is under way.
    known: Mutex<HashMap<Payload, Arc<Mutex<Option<Answer>>>>>,
}

impl Answers {
    pub(super) fn beginning_with(survey: Payload) -> Self {
        Self {
            survey: Mutex::new(Some(survey)),
            ..Self::default()
        }
    }

    /// Calls `send` with the request for the survey, unless that has happened. After a failure,
    /// the reads are sent one by one, and each reports its own error.
    pub(super) fn ensure_surveyed(&self, send: impl FnOnce(Payload) -> Response) {
        let mut survey = locked(&self.survey);
        let Some(Ok((_, frames))) = survey.take().map(send) else {
            return;
        };
        let frames = Zeroizing::new(frames);
        let (mut frames, mut known) = (frames.as_slice(), locked(&self.known));
        while let Ok(Some(((request, result), bytes))) = wire::receive(&mut frames) {
            let answer = Some((result, Zeroizing::new(bytes)));
            known.insert(request, Arc::new(Mutex::new(answer)));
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
        let _survey = locked(&self.survey);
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
