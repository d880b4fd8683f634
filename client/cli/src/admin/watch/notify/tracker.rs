//! Decides which notifications are due, and queues them until they are delivered. This does no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::health::{Finding, Overview, Severity};
use gabion_protocol::limits::FINDING_DETAILS_MAX;
use serde::{Deserialize, Serialize};

use super::notification::{Change, Notification, own_finding};

/// The code of the finding that the cluster's health cannot be read.
const NO_ANSWER: &str = "NO_ANSWER";
/// The most notifications about one finding that wait for the receiver. Older ones are dropped.
const QUEUED_MAX: usize = 4;

#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    /// The monotonic time of the request.
    pub(super) asked: Duration,
    /// The monotonic time of its answer or its failure.
    pub(super) monotonic: Duration,
    pub(super) wall_ms: i64,
}

/// A finding whose beginning was reported.
#[derive(Debug, Serialize, Deserialize)]
struct Active {
    reported: Finding,
    /// The last time at which the finding was present, or may have been.
    seen: Duration,
    /// The same for each of its reported subjects.
    subjects: BTreeMap<String, Duration>,
}

/// What the receiver has been told, and what it has yet to be told. This is also the content of the state file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Tracker {
    active: BTreeMap<String, Active>,
    queue: Vec<Notification>,
    /// The time of the last answer, or else of the first attempt.
    #[serde(skip)]
    answered: Option<Duration>,
    /// The term of the last answer, if that came from a leader.
    #[serde(skip)]
    term: Option<u64>,
}

impl Tracker {
    /// Takes note of an `answer`, or of the reason why there was none. Returns whether that has queued a notification.
    pub(super) fn observe(&mut self, answer: Result<&Overview, String>, at: Moment, delay: Duration) -> bool {
        let now = at.monotonic;
        let is_first = self.answered.is_none();
        let silence = now.saturating_sub(*self.answered.get_or_insert(at.asked));
        // Only a leader knows all findings, and a new one needs a while to find them again.
        let from_leader = answer.as_ref().ok().filter(|overview| overview.is_from_leader());
        let term = from_leader.map(|overview| overview.term);
        let is_complete = std::mem::replace(&mut self.term, term) == term && term.is_some();
        for (code, active) in &mut self.active {
            let can_tell = match code.as_str() {
                NO_ANSWER => answer.is_ok() && !is_first,
                _ => is_complete,
            };
            if !can_tell {
                active.seen = now;
                active.subjects.values_mut().for_each(|seen| *seen = now);
            }
        }
        let findings = match answer {
            Ok(overview) => {
                self.answered = Some(now);
                overview.findings.clone()
            }
            Err(why) if silence >= delay => vec![own_finding(NO_ANSWER, Severity::Error, why)],
            Err(_) => Vec::new(),
        };
        let mut due: Vec<_> = findings.into_iter().filter_map(|found| self.see(found, now)).collect();
        let is_recent = |seen: Duration| now.saturating_sub(seen) <= delay;
        self.active.retain(|_, active| {
            active.subjects.retain(|_, seen| is_recent(*seen));
            if !is_recent(active.seen) {
                due.push((Change::Ended, active.reported.clone()));
            }
            is_recent(active.seen)
        });
        let has_news = !due.is_empty();
        for (change, finding) in due {
            self.enqueue(Notification {
                change,
                finding,
                time_ms: at.wall_ms,
            });
        }
        has_news
    }

    /// Records that `finding` is present, and returns what has to be reported about it.
    fn see(&mut self, finding: Finding, now: Duration) -> Option<(Change, Finding)> {
        let change = match self.active.get_mut(&finding.code) {
            Some(active) => {
                active.seen = now;
                let mut has_new_subject = false;
                for subject in &finding.subjects {
                    has_new_subject |= active.subjects.get_mut(subject).map(|seen| *seen = now).is_none();
                }
                // A long list is cut, so a subject can enter it because another one has recovered.
                if active.reported.subjects.len() >= FINDING_DETAILS_MAX {
                    has_new_subject = finding.count > active.reported.count;
                }
                // A number of chunks changes all the time, so it is reported only when it has doubled.
                let has_doubled = finding.count / 2 >= active.reported.count.max(1);
                let is_worse = has_new_subject || has_doubled || finding.severity > active.reported.severity;
                is_worse.then_some(Change::Worsened)?
            }
            None => Change::Began,
        };
        if finding.severity == Severity::Note || finding.is_muted() {
            return None;
        }
        let earlier = self.active.remove(&finding.code).map(|active| active.subjects);
        let mut subjects = earlier.unwrap_or_default();
        subjects.extend(finding.subjects.iter().map(|subject| (subject.clone(), now)));
        let active = Active {
            reported: finding.clone(),
            seen: now,
            subjects,
        };
        self.active.insert(finding.code.clone(), active);
        Some((change, finding))
    }

    fn enqueue(&mut self, new: Notification) {
        let same = |at: &usize| self.queue[*at].finding.code == new.finding.code;
        if let Some(oldest) = (0..self.queue.len()).rev().filter(same).nth(QUEUED_MAX - 1) {
            self.queue.remove(oldest);
        }
        self.queue.push(new);
    }

    /// Returns the notification to deliver next.
    pub(super) fn next(&self) -> Option<&Notification> {
        self.queue.first()
    }

    pub(super) fn delivered(&mut self, notification: &Notification) {
        self.queue.retain(|queued| queued != notification);
    }

    /// Lets the notifications about other findings go first, in case the receiver refuses only this one.
    pub(super) fn defer(&mut self, failed: &Notification) {
        self.queue
            .sort_by_key(|queued| queued.finding.code == failed.finding.code);
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::Status;
    use gabion_protocol::{ClusterId, MasterId, StateTime};

    use super::*;

    const NOTHING: [&str; 0] = [];

    /// Returns the overview of the leader of term 1, in which these chunkservers are lost.
    fn lost(names: &[&str]) -> Overview {
        let status = Status {
            cluster: ClusterId([1; 16]),
            answered_by: MasterId(1),
            leader: Some(MasterId(1)),
            term: 1,
            last_log: 1,
            applied: 1,
            snapshot: None,
            now: StateTime(1),
            level: 5,
            masters: Vec::new(),
            servers: Vec::new(),
            files: 0,
            directories: 0,
            bytes: 0,
            copies: Vec::new(),
            under_replicated: 0,
            damaged: 0,
        };
        let finding = Finding {
            subjects: names.iter().map(|name| (*name).to_owned()).collect(),
            ..own_finding("SERVER_LOST", Severity::Warning, names.join(" "))
        };
        Overview {
            findings: Vec::from_iter((!names.is_empty()).then_some(finding)),
            ..Overview::from_status(status, 0)
        }
    }

    impl Tracker {
        fn at(&mut self, second: u64, answer: Option<&Overview>) {
            let moment = Moment {
                asked: Duration::from_secs(second),
                monotonic: Duration::from_secs(second),
                wall_ms: second as i64,
            };
            self.observe(answer.ok_or_else(String::new), moment, Duration::from_secs(30));
        }

        fn drain(&mut self) -> Vec<String> {
            let mut sent = Vec::new();
            while let Some(next) = self.next().cloned() {
                self.delivered(&next);
                sent.push(format!("{} {}", next.change, next.finding.code));
            }
            sent
        }

        fn sends(&mut self, second: u64, answer: Option<&Overview>) -> Vec<String> {
            self.at(second, answer);
            self.drain()
        }
    }

    #[test]
    fn a_finding_that_flickers_is_reported_once_and_each_new_subject_too() {
        let mut tracker = Tracker::default();
        for (second, names, expected) in [
            (0, &[][..], None),
            (5, &["c1"], Some("began")),
            (10, &[], None),
            (30, &["c1"], None),
            (35, &["c1", "c2"], Some("worsened")),
            (40, &["c1"], None),
            (45, &["c1", "c2"], None),
            (80, &["c1"], None),
            (85, &["c1", "c2"], Some("worsened")),
            (115, &[], None),
            (120, &[], Some("ended")),
            (200, &[], None),
        ] {
            let expected = Vec::from_iter(expected.map(|change| format!("{change} SERVER_LOST")));
            assert_eq!(tracker.sends(second, Some(&lost(names))), expected, "at {second} s");
        }
    }

    #[test]
    fn a_finding_without_a_complete_list_of_subjects_worsens_with_its_count() {
        let names = Vec::from_iter((0..=FINDING_DETAILS_MAX).map(|number| format!("c{number}")));
        let names = Vec::from_iter(names.iter().map(String::as_str));
        let (first, last) = (&names[..FINDING_DETAILS_MAX], &names[1..]);
        for steps in [
            [(&[][..], 3, 1), (&[], 5, 0), (&[], 6, 1), (&[], 11, 0)],
            [(first, 20, 1), (last, 19, 0), (first, 21, 1), (first, 21, 0)],
        ] {
            let (mut tracker, mut overview) = (Tracker::default(), lost(&["c"]));
            for (subjects, count, notifications) in steps {
                overview.findings[0].subjects = subjects.iter().map(|name| (*name).to_owned()).collect();
                overview.findings[0].count = count;
                assert_eq!(tracker.sends(0, Some(&overview)).len(), notifications, "{count}");
            }
        }
    }

    #[test]
    fn notes_and_muted_findings_neither_begin_nor_end() {
        let (mut muted, mut noted) = (lost(&["c1"]), lost(&["c1"]));
        (muted.findings[0].muted_for_ms, noted.findings[0].severity) = (Some(1), Severity::Note);
        for quiet in [muted, noted] {
            let mut tracker = Tracker::default();
            assert_eq!(tracker.sends(0, Some(&quiet)), NOTHING);
            assert_eq!(tracker.sends(5, Some(&lost(&["c1"]))), ["began SERVER_LOST"]);
            assert_eq!(tracker.sends(100, Some(&quiet)), NOTHING);
            assert_eq!(tracker.sends(200, Some(&lost(&[]))), ["ended SERVER_LOST"]);
        }
    }

    #[test]
    fn an_outage_is_reported_and_ends_no_other_finding() {
        let mut tracker = Tracker::default();
        let (mut leaderless, mut successor) = (lost(&[]), lost(&[]));
        (leaderless.leader, successor.term) = (None, 2);
        tracker.sends(0, Some(&lost(&["c1"])));
        assert_eq!(tracker.sends(20, None), NOTHING);
        assert_eq!(tracker.sends(30, None), ["began NO_ANSWER"]);
        assert_eq!(tracker.sends(500, None), NOTHING);
        assert_eq!(tracker.sends(505, Some(&leaderless)), NOTHING);
        assert_eq!(tracker.sends(600, Some(&leaderless)), ["ended NO_ANSWER"]);
        assert_eq!(tracker.sends(700, Some(&lost(&[]))), NOTHING);
        assert_eq!(tracker.sends(800, Some(&successor)), NOTHING);
        assert_eq!(tracker.sends(835, Some(&successor)), ["ended SERVER_LOST"]);
    }

    #[test]
    fn a_restart_repeats_nothing_and_loses_nothing_even_if_the_clock_starts_again() {
        let mut tracker = Tracker::default();
        tracker.sends(9000, Some(&lost(&["c1"])));
        tracker.at(9100, None);
        let mut tracker: Tracker = serde_json::from_slice(&serde_json::to_vec(&tracker).unwrap()).unwrap();
        assert_eq!(tracker.sends(0, Some(&lost(&["c1"]))), ["began NO_ANSWER"]);
        let ended = ["ended NO_ANSWER", "ended SERVER_LOST"];
        assert_eq!(tracker.sends(35, Some(&lost(&[]))), ended);
    }

    #[test]
    fn a_refused_notification_holds_up_only_its_own_finding_whose_queue_is_bounded() {
        let mut tracker = Tracker::default();
        for round in 0..50 {
            tracker.at(round * 100, Some(&lost(&["c1"])));
            tracker.at(round * 100 + 50, Some(&lost(&[])));
        }
        tracker.at(9000, None);
        tracker.defer(&tracker.next().cloned().unwrap());
        let (began, ended) = ("began SERVER_LOST", "ended SERVER_LOST");
        assert_eq!(tracker.drain(), ["began NO_ANSWER", began, ended, began, ended]);
    }
}
