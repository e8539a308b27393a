//! Visits a subtree from the bottom up, with memory only for its depth.

use std::iter;

use super::{Place, Tree};

impl Tree {
    /// Returns the node at `path` and all nodes below it, each after its children. The path of the root is empty.
    pub fn walk(&self, path: &str) -> impl Iterator<Item = (Place, String)> {
        let mut above = Vec::from_iter(self.find(path).map(|place| (place, self.child_places(place))));
        let mut path = path.to_owned();
        iter::from_fn(move || {
            while let Some((name, child)) = above.last_mut()?.1.next() {
                path.extend(["/", name]);
                above.push((child, self.child_places(child)));
            }
            let visited = (above.pop()?.0, path.clone());
            path.truncate(path.rfind('/').unwrap_or(0));
            Some(visited)
        })
    }
}
