//! Wakes the reconcile loop when the kernel reports a change to our routes or rules.

use std::net::IpAddr;
use std::thread;
use std::time::Duration;

use etcdha_model::Frontend;
use tokio::sync::mpsc;

use crate::dataplane::Notifications;

/// Minimum time between wake-ups, so that a program that fights over a rule can't make us spin.
const MIN_WAKE_INTERVAL: Duration = Duration::from_millis(100);

/// How often the thread checks whether the receiver still exists.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// Stack size of the thread, which needs little.
const STACK_SIZE: usize = 128 * 1024;

/// Watches the routes to the virtual addresses and our nftables table on a blocking thread. A
/// failure to open the socket is not reported, because the loop also reconciles every interval.
pub(super) fn watch_kernel(frontend: &Frontend) -> mpsc::Receiver<()> {
    let (wake, woken) = mpsc::channel(1);
    let vips: Vec<IpAddr> = frontend.services.keys().map(|key| key.vip).collect();
    if let Ok(notifications) = Notifications::open(vips) {
        let thread = thread::Builder::new().stack_size(STACK_SIZE);
        // A machine that can't spawn a thread has bigger problems.
        let _ = thread.spawn(move || forward_notifications(notifications, &wake));
    }
    woken
}

fn forward_notifications(mut notifications: Notifications, wake: &mpsc::Sender<()>) {
    while !wake.is_closed() {
        match notifications.wait(POLL_TIMEOUT) {
            Ok(false) => {}
            Ok(true) => {
                // One pending wake-up is enough.
                let _ = wake.try_send(());
                thread::sleep(MIN_WAKE_INTERVAL);
            }
            Err(_) => return,
        }
    }
}
