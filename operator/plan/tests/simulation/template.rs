//! The simulated pod templates. The defect of a template follows from its number, so a failing run shows it.

use zke_plan::Revision;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Template(pub u64);

/// The number of nodes for pods that share their node with no other pod.
const NODES: usize = 3;

impl Template {
    /// A template whose pods share their node with no other pod, like those of `antiAffinity: Required`.
    pub const ALONE: Self = Self(8 << 32);

    /// Whether there is a node for another pod, while pods with the templates `running` occupy nodes.
    pub fn finds_a_node(self, running: &[Self]) -> bool {
        let taken = running.iter().filter(|template| self == Self::ALONE || **template == Self::ALONE);
        taken.count() < NODES
    }

    /// Whether the template works on every node, for every member. Half of all templates do.
    pub fn works(self) -> bool {
        self.0 % 8 < 4
    }

    /// Whether the API server refuses to create pods from this template.
    pub fn is_refused(self) -> bool {
        self.0 % 8 == 4
    }

    /// Whether the process of a pod with this template can start. For one kind of template this depends on the node,
    /// and therefore on the member.
    pub fn starts_at(self, ordinal: u32) -> bool {
        match self.0 % 8 {
            4 | 5 => false,
            6 => (u64::from(ordinal) + self.0 / 8).is_multiple_of(2),
            _ => true,
        }
    }

    /// Whether the process of a pod with this template works. For one kind of template it runs without making progress.
    pub fn works_at(self, ordinal: u32) -> bool {
        self.0 % 8 != 7 && self.starts_at(ordinal)
    }

    /// Whether the two templates differ only in CPU and memory.
    pub fn resizes_to(self, other: Self) -> bool {
        self.0 / 2 == other.0 / 2 && self.works()
    }

    /// The newest apply level that the template's server version supports.
    pub fn apply_level(self) -> u32 {
        (self.0 % Self::ALONE.0 / 2) as u32
    }

    pub fn revision(self) -> Revision {
        Revision(self.0.to_string())
    }

    pub fn of(revision: &Revision) -> Self {
        Self(revision.0.parse().expect("made by revision()"))
    }
}
