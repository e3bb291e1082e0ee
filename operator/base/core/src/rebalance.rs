//! Plans the mailbox moves that even out the size and the load of partitions.
//!
//! A partition's imbalance is the square of how far it lies outside a band around the mean, summed over size and load.
//! Moves do not change the means, and every planned move lowers the total imbalance. So no sequence of plans returns to
//! an earlier placement, and a complete plan leaves nothing for the next one. Among the moves out of the fullest
//! partition, the planner takes the one that gains most for its cost: its bytes, plus a fixed amount for each move.

use std::collections::BTreeMap;

/// Deviations are measured against the mean, but at least against these amounts, so that a nearly empty or nearly idle
/// cluster counts as balanced: bytes, and writes per minute.
const MIN_SCALE: Amounts = [(10 << 20) as f64, 600.0];
/// The fixed cost of a move, as a share of the mean size of a partition.
const MOVE_COST: f64 = 0.1;
/// The least gain for each unit that is moved. It keeps a large mailbox from being moved for a small improvement.
const MIN_GAIN: f64 = 0.02;
/// Gains below this are rounding errors.
const EPSILON: f64 = 1e-12;
/// Steps for each allowed move. A step may redirect a move that is planned already.
const STEPS_PER_MOVE: usize = 4;

/// Size and load.
type Amounts = [f64; 2];

/// A partition with everything in it.
#[derive(Debug, Clone, PartialEq)]
pub struct Partition {
    /// From 1.
    pub number: u32,
    /// Size of its mailboxes.
    pub bytes: u64,
    /// Writes per minute.
    pub load: f64,
    /// Bytes that may be moved into it. `None`: it takes no mailbox.
    pub room: Option<u64>,
}

/// A mailbox that may be moved.
#[derive(Debug, Clone, PartialEq)]
pub struct Mailbox {
    /// Its address.
    pub address: String,
    /// Where it is.
    pub partition: u32,
    /// Size of its messages.
    pub bytes: u64,
    /// Writes per minute.
    pub load: f64,
}

/// What to even out, and how far.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Goal {
    /// Whether size counts.
    pub size: bool,
    /// Whether load counts.
    pub load: bool,
    /// The accepted deviation from the mean, as a share of it.
    pub tolerance: f64,
    /// The most moves of a plan.
    pub max_moves: usize,
}

/// One planned move.
#[derive(Debug, Clone, PartialEq)]
pub struct Move {
    /// The mailbox, in its present partition.
    pub mailbox: Mailbox,
    /// Its new partition.
    pub to: u32,
}

/// The result of [`plan`].
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// The most useful first. No mailbox moves twice.
    pub moves: Vec<Move>,
    /// The partitions after these moves, in the order given.
    pub partitions: Vec<Partition>,
    /// False if further moves would help, but [`Goal::max_moves`] does not allow them.
    pub is_complete: bool,
}

/// Plans moves of `mailboxes`, whose size and load are included in those of `partitions`. The same input gives the same
/// plan. Mailboxes of unknown partitions stay where they are.
pub fn plan(partitions: &[Partition], mailboxes: &[Mailbox], goal: Goal) -> Plan {
    let mut planner = Planner::new(partitions, mailboxes, goal);
    // Indexes of a mailbox and of its target.
    let mut moves: Vec<(usize, usize)> = Vec::new();
    let mut is_complete = false;
    for _ in 0..=goal.max_moves.saturating_mul(STEPS_PER_MOVE) {
        let Some(step) = planner.best_step() else {
            is_complete = true;
            break;
        };
        let is_back = partitions[step.to].number == mailboxes[step.mailbox].partition;
        match moves.iter().position(|(mailbox, _)| *mailbox == step.mailbox) {
            Some(earlier) if is_back => {
                moves.remove(earlier);
            }
            Some(earlier) => moves[earlier].1 = step.to,
            None if moves.len() == goal.max_moves => break,
            None => moves.push((step.mailbox, step.to)),
        }
        planner.take(step);
    }
    let moves = moves
        .into_iter()
        .map(|(mailbox, to)| Move { mailbox: mailboxes[mailbox].clone(), to: partitions[to].number });
    Plan { moves: moves.collect(), partitions: planner.partitions, is_complete }
}

/// The smallest partition that has room for a mailbox, other than its own. Of equal ones, the least loaded.
pub fn target_for(partitions: &[Partition], mailbox: &Mailbox) -> Option<u32> {
    let others = partitions.iter().filter(|one| one.number != mailbox.partition && one.has_room_for(mailbox));
    others.min_by(|a, b| a.bytes.cmp(&b.bytes).then(a.load.total_cmp(&b.load))).map(|one| one.number)
}

impl Partition {
    fn has_room_for(&self, mailbox: &Mailbox) -> bool {
        self.room.is_some_and(|room| mailbox.bytes <= room)
    }

    /// Adds a mailbox to the totals.
    pub fn add(&mut self, mailbox: &Mailbox) {
        self.bytes = self.bytes.saturating_add(mailbox.bytes);
        self.load += mailbox.load;
        self.room = self.room.map(|room| room.saturating_sub(mailbox.bytes));
    }

    /// Subtracts a mailbox from the totals. The room stays: disk space is reclaimed only later.
    pub fn subtract(&mut self, mailbox: &Mailbox) {
        self.bytes = self.bytes.saturating_sub(mailbox.bytes);
        self.load = (self.load - mailbox.load).max(0.0);
    }
}

/// A move, by indexes.
#[derive(Clone, Copy)]
struct Step {
    mailbox: usize,
    from: usize,
    to: usize,
}

struct Planner<'a> {
    partitions: Vec<Partition>,
    mailboxes: &'a [Mailbox],
    /// The mailboxes of each partition.
    members: Vec<Vec<usize>>,
    mean: Amounts,
    scale: Amounts,
    /// 1 for an amount that counts, 0 for one that does not.
    weight: Amounts,
    tolerance: f64,
}

impl<'a> Planner<'a> {
    fn new(partitions: &[Partition], mailboxes: &'a [Mailbox], goal: Goal) -> Self {
        let indexes: BTreeMap<u32, usize> =
            partitions.iter().enumerate().map(|(index, partition)| (partition.number, index)).collect();
        let mut members = vec![Vec::new(); partitions.len()];
        for (index, mailbox) in mailboxes.iter().enumerate() {
            if let Some(partition) = indexes.get(&mailbox.partition) {
                members[*partition].push(index);
            }
        }
        let count = partitions.len().max(1) as f64;
        let mean = [
            partitions.iter().map(|partition| partition.bytes as f64).sum::<f64>() / count,
            partitions.iter().map(|partition| partition.load).sum::<f64>() / count,
        ];
        Self {
            partitions: partitions.to_vec(),
            mailboxes,
            members,
            mean,
            scale: [mean[0].max(MIN_SCALE[0]), mean[1].max(MIN_SCALE[1])],
            weight: [goal.size, goal.load].map(f64::from),
            tolerance: goal.tolerance,
        }
    }

    /// Amounts as shares of the scale; zero for what does not count.
    fn scaled(&self, [bytes, load]: Amounts) -> Amounts {
        [bytes / self.scale[0] * self.weight[0], load / self.scale[1] * self.weight[1]]
    }

    fn deviation(&self, partition: &Partition) -> Amounts {
        self.scaled([partition.bytes as f64 - self.mean[0], partition.load - self.mean[1]])
    }

    fn imbalance(&self, deviation: Amounts) -> f64 {
        deviation.iter().map(|share| (share.abs() - self.tolerance).max(0.0).powi(2)).sum()
    }

    /// The best move out of the fullest partition that has a worthwhile one.
    fn best_step(&self) -> Option<Step> {
        let deviations: Vec<Amounts> = self.partitions.iter().map(|one| self.deviation(one)).collect();
        let highest = |index: usize| deviations[index][0].max(deviations[index][1]);
        let total = |index: usize| deviations[index][0] + deviations[index][1];
        let mut sources: Vec<usize> = (0..self.partitions.len()).collect();
        let mut targets = sources.clone();
        sources.sort_by(|a, b| highest(*b).total_cmp(&highest(*a)).then(total(*b).total_cmp(&total(*a))));
        // Of equally good targets the first is taken, which is the emptiest.
        targets.sort_by(|a, b| total(*a).total_cmp(&total(*b)));
        sources.into_iter().find_map(|from| self.best_step_from(from, &targets, &deviations))
    }

    fn best_step_from(&self, from: usize, targets: &[usize], deviations: &[Amounts]) -> Option<Step> {
        let mut best: Option<(f64, Step)> = None;
        let source = deviations[from];
        for &to in targets.iter().filter(|to| **to != from) {
            let target = deviations[to];
            let before = self.imbalance(source) + self.imbalance(target);
            if before <= EPSILON {
                continue;
            }
            for &index in &self.members[from] {
                let mailbox = &self.mailboxes[index];
                let [bytes, load] = self.scaled([mailbox.bytes as f64, mailbox.load]);
                let after = self.imbalance([source[0] - bytes, source[1] - load])
                    + self.imbalance([target[0] + bytes, target[1] + load]);
                let gain = before - after;
                let value = gain / (MOVE_COST + mailbox.bytes as f64 / self.scale[0]);
                if gain > EPSILON.max(MIN_GAIN * (bytes + load))
                    && self.partitions[to].has_room_for(mailbox)
                    && best.is_none_or(|(highest, _)| value > highest + EPSILON)
                {
                    best = Some((value, Step { mailbox: index, from, to }));
                }
            }
        }
        best.map(|(_, step)| step)
    }

    fn take(&mut self, Step { mailbox, from, to }: Step) {
        self.members[from].retain(|member| *member != mailbox);
        self.members[to].push(mailbox);
        self.partitions[from].subtract(&self.mailboxes[mailbox]);
        self.partitions[to].add(&self.mailboxes[mailbox]);
    }
}

#[cfg(test)]
#[path = "rebalance_tests.rs"]
mod tests;
