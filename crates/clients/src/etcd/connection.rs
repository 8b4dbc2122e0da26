//! A connection to one member, and the calls that query it.

use std::error::Error;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::Client;
use etcdha_host::dial::Reading;
use etcdha_model::etcd::{ClusterError, MemberInfo, MemberStatus, Rejection, UNKNOWN_TOKEN};
use etcdha_model::{ClientUrl, ClusterId, MemberId, Revision};

use super::access::ClusterAccess;
use super::channel::{AuthChannel, connect, tls_alert};
use super::member_list;
use super::token::{Token, token};

/// How long a learner may take to know a token issued by another member. It learns of commits with
/// the leader's next heartbeat, by default within 100 ms.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval between checks whether it knows the token.
const TOKEN_INTERVAL: Duration = Duration::from_millis(50);

/// A live connection to one endpoint.
#[derive(Clone)]
pub struct Connection {
    /// The endpoint it is connected to.
    pub endpoint: ClientUrl,
    pub(super) client: Client,
    pub(super) channel: AuthChannel,
    pub(super) timeout: Duration,
    /// Why there is no token, if requesting one failed.
    no_token: Option<String>,
    /// The settings that it was opened with.
    access: Arc<ClusterAccess>,
}

impl Connection {
    /// Connects, completes the TLS handshake, and gets an auth token if one is needed.
    ///
    /// # Errors
    /// [`ClusterError::Connect`] with the root cause; [`ClusterError::Call`] if authentication
    /// fails.
    pub async fn open(endpoint: &ClientUrl, access: &ClusterAccess) -> Result<Self, ClusterError> {
        Self::open_with(endpoint, access, Reading::AtOnce).await
    }

    /// Like [`Connection::open`], with a choice of when answers are read.
    pub async fn open_with(
        endpoint: &ClientUrl,
        access: &ClusterAccess,
        reading: Reading,
    ) -> Result<Self, ClusterError> {
        let bare = connect(endpoint, access, reading).await?;
        let token = match token(endpoint, &bare, access).await {
            Ok(token) => token,
            Err(status) => {
                let message = failure_message(&status, endpoint, access).await;
                return Err(failed_call(endpoint, "Authenticate", &status, message));
            }
        };
        let channel = AuthChannel::new(bare, token.header());
        let client = Client::from_channel(channel.for_client(), None).await;
        let client = client.map_err(|error| ClusterError::Connect {
            endpoint: endpoint.clone(),
            cause: innermost(&error),
            rejection: None,
        })?;
        let connection = Self {
            endpoint: endpoint.clone(),
            client,
            channel,
            timeout: access.timeout,
            access: Arc::new(access.clone()),
            no_token: match &token {
                Token::Missing(why) => Some(why.clone()),
                _ => None,
            },
        };
        if matches!(token, Token::Borrowed(_)) {
            connection.wait_until_known().await;
        }
        Ok(connection)
    }

    /// Connects to the first of these URLs that answers.
    ///
    /// # Errors
    /// [`ClusterError::NoEndpointAnswers`].
    pub async fn to_any(urls: &[ClientUrl], access: &ClusterAccess) -> Result<Self, ClusterError> {
        let mut tried = Vec::new();
        for url in urls {
            match Self::open(url, access).await {
                Ok(connection) => return Ok(connection),
                Err(error) => tried.push(error.into()),
            }
        }
        Err(ClusterError::NoEndpointAnswers { tried })
    }

    /// Waits until a learner knows a token issued by another member. One that is far behind may
    /// take longer than this waits; its next response then says so.
    async fn wait_until_known(&self) {
        let end = tokio::time::Instant::now() + TOKEN_TIMEOUT.min(self.timeout);
        while tokio::time::Instant::now() < end {
            let answer = self.status().await;
            let message = answer.as_ref().err().and_then(ClusterError::server_message);
            if !message.is_some_and(|text| text.contains(UNKNOWN_TOKEN)) {
                return;
            }
            tokio::time::sleep(TOKEN_INTERVAL).await;
        }
    }

    /// Returns the same connection with a timeout of at most `left`.
    pub(super) fn with_timeout(&self, left: Duration) -> Self {
        Self {
            timeout: self.timeout.min(left),
            ..self.clone()
        }
    }

    /// Runs a call with the connection's timeout, and adds the endpoint to its error.
    pub(super) async fn call<T>(
        &self,
        name: &'static str,
        call: impl Future<Output = Result<T, etcd_client::Error>>,
    ) -> Result<T, ClusterError> {
        self.call_within(name, self.timeout, call).await
    }

    /// Like [`Connection::call`], with an explicit timeout.
    pub(super) async fn call_within<T>(
        &self,
        name: &'static str,
        timeout: Duration,
        call: impl Future<Output = Result<T, etcd_client::Error>>,
    ) -> Result<T, ClusterError> {
        match tokio::time::timeout(timeout, call).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(self.call_error(name, error).await),
            Err(_) => Err(self.timed_out(name, timeout)),
        }
    }

    pub(super) fn timed_out(&self, call: &'static str, timeout: Duration) -> ClusterError {
        ClusterError::Timeout {
            endpoint: self.endpoint.clone(),
            call,
            seconds: timeout.as_secs_f32(),
        }
    }

    async fn call_error(&self, call: &'static str, error: etcd_client::Error) -> ClusterError {
        let endpoint = self.endpoint.clone();
        match error {
            etcd_client::Error::GRpcStatus(status) => self.status_error(call, &status).await,
            other => {
                let message = innermost(&other);
                ClusterError::Call {
                    endpoint,
                    call,
                    is_transient: false,
                    rejection: Rejection::in_message(&message),
                    message,
                }
            }
        }
    }

    pub(super) async fn status_error(
        &self,
        call: &'static str,
        status: &tonic::Status,
    ) -> ClusterError {
        // Boxed, so that the future of every call does not grow by that of a TLS handshake.
        let message = Box::pin(failure_message(status, &self.endpoint, &self.access)).await;
        let message = explained(message, self.no_token.as_deref());
        failed_call(&self.endpoint, call, status, message)
    }

    pub(super) fn incomplete(&self, call: &'static str, missing: &'static str) -> ClusterError {
        ClusterError::Incomplete {
            endpoint: self.endpoint.clone(),
            call,
            missing,
        }
    }

    /// Transfers leadership from this member to another voter (`etcdctl move-leader`).
    ///
    /// # Errors
    /// It is not the leader, or the other one does not take over in time.
    pub async fn move_leader(&self, to: MemberId) -> Result<(), ClusterError> {
        let mut client = self.client.maintenance_client();
        let call = client.move_leader(to.0);
        self.call("MoveLeader", call).await.map(drop)
    }

    /// Asks the member for its status (`etcdctl endpoint status`). Learners answer too.
    pub async fn status(&self) -> Result<MemberStatus, ClusterError> {
        let mut client = self.client.maintenance_client();
        let answer = self.call("Status", client.status()).await?;
        let header = answer
            .header()
            .ok_or_else(|| self.incomplete("Status", "the header"))?;
        let size = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
        Ok(MemberStatus {
            cluster_id: ClusterId(header.cluster_id()),
            member_id: MemberId(header.member_id()),
            version: answer.version().to_owned(),
            db_size: size(answer.db_size()),
            db_in_use: size(answer.raft_used_db_size()),
            leader: Some(answer.leader()).filter(|id| *id != 0).map(MemberId),
            is_learner: answer.is_learner(),
            raft_index: answer.raft_index(),
            applied_index: answer.raft_applied_index(),
            raft_term: answer.raft_term(),
            revision: Revision(header.revision()),
            errors: answer.errors().to_vec(),
            downgrade: (answer.downgrade_info())
                .filter(|info| info.enabled())
                .map(|info| info.target_version().to_owned()),
        })
    }

    /// Reads the member list through consensus (`etcdctl member list --consistency=l`), so that an
    /// isolated member can't answer from its own stale view.
    ///
    /// etcd 3.4 has no linearizable member list and answers with what the member has applied. A
    /// linearizable read beforehand has the same effect: it needs a quorum, and makes the member
    /// apply all earlier entries.
    pub async fn member_list(&self) -> Result<(ClusterId, Vec<MemberInfo>), ClusterError> {
        match self.linearizable_read().await {
            Err(error) if !error.is_denial() => return Err(error),
            _ => {}
        }
        let call = member_list::linearizable(self.channel.clone());
        match tokio::time::timeout(self.timeout, call).await {
            Ok(Ok(answer)) => member_list::read(answer)
                .ok_or_else(|| self.incomplete("MemberList", "the header or a member's id")),
            Ok(Err(status)) => Err(self.status_error("MemberList", &status).await),
            Err(_) => Err(self.timed_out("MemberList", self.timeout)),
        }
    }

    /// Reads the member's local view of the member list, for a cluster without quorum.
    pub async fn member_list_local(&self) -> Result<(ClusterId, Vec<MemberInfo>), ClusterError> {
        let mut client = self.client.cluster_client();
        let answer = self.call("MemberList", client.member_list()).await?;
        let header = answer
            .header()
            .ok_or_else(|| self.incomplete("MemberList", "the header"))?;
        let cluster_id = ClusterId(header.cluster_id());
        let members = answer
            .members()
            .iter()
            .map(member_list::member_info)
            .collect();
        Ok((cluster_id, members))
    }

    /// Does a linearizable read, which succeeds only if the member reaches a quorum. Returns the
    /// member's revision.
    pub async fn linearizable_read(&self) -> Result<Revision, ClusterError> {
        // etcd's own readiness check asks for this key as well: it need not exist.
        let mut client = self.client.kv_client();
        let answer = self.call("Range", client.get("health", None)).await?;
        let header = answer
            .header()
            .ok_or_else(|| self.incomplete("Range", "the header"))?;
        Ok(Revision(header.revision()))
    }

    /// Lists the raised alarms as (member, kind).
    pub async fn alarms(&self) -> Result<Vec<(MemberId, String)>, ClusterError> {
        use etcd_client::{AlarmAction, AlarmType};
        let mut client = self.client.maintenance_client();
        let call = client.alarm(AlarmAction::Get, AlarmType::None, None);
        let answer = self.call("Alarm", call).await?;
        let name = |alarm: AlarmType| match alarm {
            AlarmType::None => "NONE".to_owned(),
            AlarmType::Nospace => "NOSPACE".to_owned(),
            AlarmType::Corrupt => "CORRUPT".to_owned(),
        };
        let alarms = answer.alarms().iter();
        Ok(alarms
            .map(|alarm| (MemberId(alarm.member_id()), name(alarm.alarm())))
            .collect())
    }
}

/// Classifies a call that has ended with `status`, which `message` explains.
fn failed_call(
    endpoint: &ClientUrl,
    call: &'static str,
    status: &tonic::Status,
    message: String,
) -> ClusterError {
    ClusterError::Call {
        endpoint: endpoint.clone(),
        call,
        is_transient: is_transient(status),
        rejection: Rejection::in_message(&message),
        message,
    }
}

/// Replaces a denial that is due to our missing token with the reason why it is missing.
fn explained(message: String, no_token: Option<&str>) -> String {
    let is_missing_token = Rejection::in_message(&message).is_some_and(Rejection::is_denial);
    match no_token {
        Some(why) if is_missing_token => why.to_owned(),
        _ => message,
    }
}

/// Returns the server's text or, if the connection broke, the TLS alert that explains it.
async fn failure_message(
    status: &tonic::Status,
    endpoint: &ClientUrl,
    access: &ClusterAccess,
) -> String {
    // A status that the server itself has sent has no source.
    if status.source().is_none() {
        return status_message(status);
    }
    let alert = tls_alert(endpoint, access).await;
    alert.unwrap_or_else(|| status_message(status))
}

/// The server's text without its prefix.
fn status_message(status: &tonic::Status) -> String {
    let text = status.message().trim_start_matches("etcdserver: ");
    text.to_owned()
}

/// The innermost text of an error: `tonic` hides the reason of a failed connection under
/// `transport error`.
pub(super) fn innermost(error: &dyn Error) -> String {
    let mut current = error;
    while let Some(source) = current.source() {
        current = source;
    }
    current.to_string()
}

/// Returns true if the status says that the same call may succeed later.
fn is_transient(status: &tonic::Status) -> bool {
    matches!(
        status.code(),
        tonic::Code::Unavailable | tonic::Code::DeadlineExceeded
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_due_to_a_missing_token_says_why_it_is_missing() {
        let why = "no token for the user: no answer to Authenticate";
        let status_message = |message: &str, no_token| explained(message.to_owned(), no_token);
        assert_eq!(status_message("permission denied", Some(why)), why);
        assert_eq!(status_message("user name is empty", Some(why)), why);
        assert_eq!(status_message("user name not found", Some(why)), why);
        assert_eq!(status_message("no leader", Some(why)), "no leader");
        assert_eq!(
            status_message("permission denied", None),
            "permission denied"
        );
    }

    #[test]
    fn a_failed_call_carries_its_rejection() {
        let endpoint = "https://10.0.0.1:2379".parse().unwrap();
        let error = |status| failed_call(&endpoint, "Range", &status, status_message(&status));
        let denied = error(tonic::Status::permission_denied(
            "etcdserver: permission denied",
        ));
        assert_eq!(denied.rejection(), Some(Rejection::PermissionDenied));
        assert!(denied.is_denial() && !denied.is_transient());
        let leaderless = error(tonic::Status::unavailable("etcdserver: no leader"));
        assert_eq!(leaderless.rejection(), None);
        assert!(!leaderless.is_denial() && leaderless.is_transient());
    }
}
