//! Decides whose work starts next. This is start-time fair queueing on two levels: between keys, and between the kinds of work of
//! one key. It uses no clock, and all costs are in microseconds.
//!
//! A *job* is one or more steps that start together. Its cost is only known when it has finished. It is therefore charged what its
//! key's recent steps of the same kinds have cost, and the difference is settled afterwards.
//!
//! Invariants: no job waits while there is room; the next job belongs to the waiting key that has been charged least; a key saves
//! nothing up while it is idle; the jobs of one key and kind start in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

/// Names the steps that are expected to cost about the same.
pub(crate) type Kind = &'static str;

/// The share of an ordinary key, in percent.
const FULL_SHARE: u8 = 100;
/// The estimate for a kind of which the key has not finished a step yet. It is high, so that few such steps start at once.
const UNKNOWN_COST: u64 = 20_000;
/// The least that a step costs, because its request also has to be read and answered.
const COST_MIN: u64 = 20;
/// Each measurement moves an average by this fraction of the difference.
const SMOOTHING: u64 = 8;

/// How much work may run and wait.
#[derive(Debug, Clone)]
pub(crate) struct Capacity {
    /// This many jobs may run at once, whatever they cost.
    pub(crate) jobs: usize,
    /// More jobs start while the running ones cost less than the window. Within this range, the window is twice the latency of
    /// a job that runs alone, so that a slow disk does not leave the processor idle.
    pub(crate) window: RangeInclusive<u64>,
    /// A job is refused if the waiting jobs of its key and kind cost more than this.
    pub(crate) backlog: u64,
}

/// The jobs of all keys. A `T` stands for whoever waits for a job to start.
#[derive(Debug)]
pub(crate) struct FairQueue<K, T> {
    capacity: Capacity,
    keys: BTreeMap<K, KeyQueue<T>>,
    /// The keys with waiting jobs, by what they have been charged and then by their number of running jobs.
    order: BTreeSet<(u64, usize, K)>,
    /// The average cost of each kind, over all keys.
    common_costs: BTreeMap<Kind, u64>,
    /// The highest charge at which a job has started.
    clock: u64,
    running_jobs: usize,
    running_cost: u64,
    /// How much longer than its cost a job takes if it runs alone.
    latency: Option<u64>,
    last_id: u64,
}

#[derive(Debug)]
struct KeyQueue<T> {
    share: u8,
    /// The cost of its jobs, divided by its share.
    charged: u64,
    /// The highest charge of a kind at which one of its jobs has started.
    clock: u64,
    running: usize,
    kinds: Vec<KindQueue<T>>,
    /// Whether it has queued a job since the last [`FairQueue::forget_idle`].
    is_recent: bool,
}

#[derive(Debug)]
struct KindQueue<T> {
    kind: Kind,
    charged: u64,
    average_cost: Option<u64>,
    /// The jobs whose first step is of this kind.
    waiting: VecDeque<Job<T>>,
    waiting_steps: usize,
}

#[derive(Debug)]
struct Job<T> {
    id: u64,
    steps: Vec<Kind>,
    waiter: T,
}

/// A job that has started. It must be passed to [`FairQueue::finish`].
#[derive(Debug)]
pub(crate) struct Running<K> {
    key: K,
    steps: Vec<Kind>,
    estimate: u64,
    share: u8,
    started_alone: bool,
}

/// What a job has taken.
#[derive(Debug, Clone)]
pub(crate) struct Measured {
    /// The cost of each step.
    pub(crate) costs: Vec<u64>,
    /// The time from its start to its end.
    pub(crate) elapsed: u64,
}

fn weigh(cost: u64, share: u8) -> u64 {
    cost * u64::from(FULL_SHARE) / u64::from(share.max(1))
}

fn smooth(average: Option<u64>, measured: u64) -> u64 {
    average.map_or(measured, |average| (average * (SMOOTHING - 1) + measured) / SMOOTHING)
}

impl<T> KeyQueue<T> {
    fn new() -> Self {
        Self {
            share: FULL_SHARE,
            charged: 0,
            clock: 0,
            running: 0,
            kinds: Vec::new(),
            is_recent: true,
        }
    }

    fn kind(&mut self, kind: Kind) -> &mut KindQueue<T> {
        let known = self.kinds.iter().position(|queue| queue.kind == kind);
        let position = known.unwrap_or_else(|| {
            self.kinds.push(KindQueue {
                kind,
                charged: 0,
                average_cost: None,
                waiting: VecDeque::new(),
                waiting_steps: 0,
            });
            self.kinds.len() - 1
        });
        &mut self.kinds[position]
    }

    /// Returns the estimates for `steps`. A key that has nothing running may try one new step at the `common` cost of its kind.
    fn estimates(&self, steps: &[Kind], common: &BTreeMap<Kind, u64>) -> impl Iterator<Item = u64> {
        let mut may_try = self.running == 0;
        steps.iter().map(move |kind| {
            let queue = self.kinds.iter().find(|queue| queue.kind == *kind);
            let own = queue.and_then(|queue| queue.average_cost);
            let estimate = own.or_else(|| common.get(kind).copied().filter(|_| std::mem::take(&mut may_try)));
            estimate.unwrap_or(UNKNOWN_COST)
        })
    }

    /// Returns the kind whose job is next, if any job waits.
    fn next_kind(&self) -> Option<&KindQueue<T>> {
        let waiting = self.kinds.iter().filter(|queue| !queue.waiting.is_empty());
        waiting.min_by_key(|queue| queue.charged)
    }

    /// Returns its place in [`FairQueue::order`], if any job waits.
    fn rank(&self) -> Option<(u64, usize)> {
        self.next_kind().map(|_| (self.charged, self.running))
    }
}

impl<K: Ord + Clone, T> FairQueue<K, T> {
    pub(crate) fn new(capacity: Capacity) -> Self {
        Self {
            capacity,
            keys: BTreeMap::new(),
            order: BTreeSet::new(),
            common_costs: BTreeMap::new(),
            clock: 0,
            running_jobs: 0,
            running_cost: 0,
            latency: None,
            last_id: 0,
        }
    }

    fn window(&self) -> u64 {
        let window = &self.capacity.window;
        (2 * self.latency.unwrap_or(0)).clamp(*window.start(), *window.end())
    }

    /// Changes the queue of `key`, and keeps its place in the order up to date.
    fn update<R>(&mut self, key: &K, change: impl FnOnce(&mut KeyQueue<T>) -> R) -> R {
        let queue = self.keys.entry(key.clone()).or_insert_with(KeyQueue::new);
        if let Some((charged, running)) = queue.rank() {
            self.order.remove(&(charged, running, key.clone()));
        }
        let result = change(queue);
        if let Some((charged, running)) = queue.rank() {
            self.order.insert((charged, running, key.clone()));
        }
        result
    }

    /// Returns how many of the first `steps` should form one job. That is at least one, and no more than fit the window.
    pub(crate) fn job_length(&self, key: &K, steps: &[Kind]) -> usize {
        let (new, window, mut cost) = (KeyQueue::new(), self.window(), 0);
        let estimates = self.keys.get(key).unwrap_or(&new).estimates(steps, &self.common_costs);
        let fitting = estimates.take_while(|estimate| {
            cost += estimate;
            cost <= window
        });
        fitting.count().max(1)
    }

    /// Queues a job of `key`, which has this `share`. Returns its id, or `None` if the backlog is full. `steps` must not be empty.
    pub(crate) fn push(&mut self, key: &K, share: u8, steps: Vec<Kind>, waiter: T) -> Option<u64> {
        self.last_id += 1;
        let (id, backlog) = (self.last_id, self.capacity.backlog);
        // A refund can put a waiting key behind the clock. A newcomer must not have to wait until that key has caught up.
        let floor = self.order.first().map_or(self.clock, |first| first.0.min(self.clock));
        self.update(key, |queue| {
            (queue.share, queue.is_recent) = (share, true);
            let kind_floor = match queue.next_kind() {
                Some(next) => next.charged.min(queue.clock),
                None => {
                    queue.charged = queue.charged.max(floor);
                    queue.clock
                }
            };
            let kind = queue.kind(steps[0]);
            if kind.waiting_steps as u64 * kind.average_cost.unwrap_or(0) > backlog {
                return None;
            }
            if kind.waiting.is_empty() {
                kind.charged = kind.charged.max(kind_floor);
            }
            kind.waiting_steps += steps.len();
            kind.waiting.push_back(Job { id, steps, waiter });
            Some(id)
        })
    }

    /// Removes the job `id`, whose first step is of this `kind`, unless it has started.
    pub(crate) fn cancel(&mut self, key: &K, kind: Kind, id: u64) {
        self.update(key, |queue| {
            let kind = queue.kind(kind);
            let position = kind.waiting.binary_search_by_key(&id, |job| job.id).ok();
            if let Some(job) = position.and_then(|position| kind.waiting.remove(position)) {
                kind.waiting_steps -= job.steps.len();
            }
        });
    }

    /// Starts the next job if there is room. Call this after every push and finish, until it returns `None`.
    pub(crate) fn start_next(&mut self) -> Option<(T, Running<K>)> {
        if self.running_jobs >= self.capacity.jobs && self.running_cost >= self.window() {
            return None;
        }
        let (charged, _, key) = self.order.first()?.clone();
        let started_alone = self.running_jobs == 0;
        let queue = self.keys.get(&key)?;
        let job = queue.next_kind()?.waiting.front()?;
        let estimate = queue.estimates(&job.steps, &self.common_costs).sum();
        let (waiter, running) = self.update(&key, |queue| {
            let next = queue.next_kind()?.kind;
            let Job { steps, waiter, .. } = queue.kind(next).waiting.pop_front()?;
            queue.clock = queue.kind(next).charged.max(queue.clock);
            queue.charged += weigh(estimate, queue.share);
            queue.running += 1;
            let kind = queue.kind(next);
            kind.charged += estimate;
            kind.waiting_steps -= steps.len();
            let running = Running {
                key: key.clone(),
                steps,
                estimate,
                share: queue.share,
                started_alone,
            };
            Some((waiter, running))
        })?;
        self.clock = self.clock.max(charged);
        self.running_jobs += 1;
        self.running_cost += running.estimate;
        Some((waiter, running))
    }

    /// Ends `job`. If it was not `measured`, its estimate stays charged.
    pub(crate) fn finish(&mut self, job: Running<K>, measured: Option<&Measured>) {
        self.running_jobs -= 1;
        self.running_cost -= job.estimate;
        let costs = measured.map(|measured| measured.costs.iter().map(|cost| COST_MIN.max(*cost)));
        let total = costs.clone().map_or(job.estimate, Iterator::sum);
        if let Some(measured) = measured.filter(|_| job.started_alone) {
            // It falls at once and rises slowly, so that one slow sync does not open the window.
            let latency = measured.elapsed.saturating_sub(total);
            self.latency = Some(smooth(self.latency, latency).min(latency));
        }
        for (kind, cost) in job.steps.iter().zip(costs.clone().into_iter().flatten()) {
            let common = self.common_costs.entry(kind).or_insert(cost);
            *common = smooth(Some(*common), cost);
        }
        self.update(&job.key, |queue| {
            queue.running -= 1;
            queue.charged = queue.charged + weigh(total, job.share) - weigh(job.estimate, job.share);
            let first = queue.kind(job.steps[0]);
            first.charged = first.charged + total - job.estimate;
            for (kind, cost) in job.steps.iter().zip(costs.into_iter().flatten()) {
                let kind = queue.kind(kind);
                kind.average_cost = Some(smooth(kind.average_cost, cost));
            }
        });
    }

    /// Forgets the keys that have had no job since the previous call.
    pub(crate) fn forget_idle(&mut self) {
        self.keys.retain(|_, queue| {
            std::mem::take(&mut queue.is_recent) || queue.running > 0 || queue.next_kind().is_some()
        });
    }
}

#[cfg(test)]
mod tests;
