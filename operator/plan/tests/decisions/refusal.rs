//! Tests what stops and what continues while Kubernetes would refuse new pods.

use zke_plan::{Decision, OperationKind, PodState, Reason, Refusal, Resize, Step, plan};

use crate::decisions::situation::{OLD, Situation, pod};

/// Returns the operation that begins, or `None` if the refusal is reported.
fn begun(refusal: Option<Refusal>, change: fn(&mut Situation)) -> Option<OperationKind> {
    let Situation { observed, desired, .. } =
        Situation::running(3).with(change).with(|s| s.observed.refusal = refusal);
    match plan(&observed, &desired, None) {
        Decision::Act(Step::Begin(operation)) => Some(operation.kind),
        Decision::Wait(Reason::PodRefused) => None,
        other => panic!("{other:?}"),
    }
}

/// Whether an operation begins while the new template, and while the present template is refused.
fn continues(change: fn(&mut Situation)) -> [bool; 2] {
    let kind = begun(None, change).expect("nothing is refused");
    [Refusal::NewTemplate, Refusal::PresentTemplate].map(|refusal| begun(Some(refusal), change) == Some(kind))
}

fn outdated(s: &mut Situation) {
    s.observed.pods.insert(2, pod(2, OLD));
}

fn to_replace(s: &mut Situation) {
    s.observed.claims.get_mut(&2).expect("a third member").replace_asked = true;
}

fn broken(s: &mut Situation) {
    s.observed.disks.remove(&2);
    s.observed.late.insert(2);
    s.observed.pods.get_mut(&2).expect("a third member").state = PodState::Down;
}

#[test]
fn no_healthy_member_stops_for_a_pod_that_would_be_refused() {
    assert_eq!(begun(Some(Refusal::NewTemplate), |_| {}), None);
    assert_eq!(continues(outdated), [false, false]);
    assert_eq!(continues(to_replace), [true, false]);
}

#[test]
fn repairs_and_resizes_continue_while_pods_are_refused() {
    assert_eq!(
        continues(|s| {
            outdated(s);
            broken(s);
        }),
        [true, true]
    );
    assert_eq!(
        continues(|s| {
            to_replace(s);
            broken(s);
        }),
        [true, true]
    );
    assert_eq!(
        continues(|s| {
            outdated(s);
            s.observed.pods.get_mut(&2).expect("a third member").resize = Resize::Harmless;
        }),
        [false, true]
    );
}
