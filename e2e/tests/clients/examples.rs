//! Tests the example programs, with several instances of each, while members restart, instances are
//! killed, and others are suspended until their sessions expire.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use zke_kit::ensemble::Ensemble;
use zke_kit::program::Program;
use zke_kit::server;

use crate::clients::group::{Group, Mark, transcript};
use crate::clients::programs::{Language, Programs};

/// Shorter session timeouts than the examples request, so that the test need not wait so long.
const SESSIONS: &str = "tickTime=2000\nmaxSessionTimeout=4000";

#[test]
#[ignore = "needs kazoo, Maven and a JDK: cargo xtask test --only clients"]
fn the_examples_work_while_members_restart() -> Result<()> {
    let programs = Programs::prepare()?;
    let mut ensemble = Ensemble::start(&server::zkd(programs.zkd()), SESSIONS)?;
    let outcome = play(&programs, &mut ensemble);
    outcome.with_context(|| format!("the last lines of the members' logs:\n{}", ensemble.last_log_lines()))
}

fn play(programs: &Programs, ensemble: &mut Ensemble) -> Result<()> {
    let begun = Instant::now();
    let done = |what: &str| println!("{:>5.1} s  {what}", begun.elapsed().as_secs_f32());
    let mut stage = Stage::open(programs, ensemble.hosts())?;
    stage.everything_goes_on("one")?;
    done("all run");
    for (member, value) in ["two", "three", "four"].into_iter().enumerate() {
        ensemble[member].shut_down()?;
        ensemble[member].start()?;
        stage.everything_goes_on(value)?;
    }
    done("each member was restarted");
    let leader = ensemble.leader()?;
    ensemble[leader].kill()?;
    stage.everything_goes_on("five")?;
    ensemble[leader].start()?;
    done("the leading member was killed");
    stage.everything_stops_without(ensemble)?;
    stage.everything_goes_on("six")?;
    done("all members were killed");
    stage.instances_die()?;
    done("instances died");
    stage.instances_stand_still()?;
    done("instances stood still");
    stage.the_others_stand_still()?;
    stage.everything_goes_on("seven")?;
    done("the other instances stood still");
    stage.nobody_was_second()
}

/// All groups of instances. The Rust and Java examples share a lock and an election, because both
/// use Curator's nodes.
struct Stage<'a> {
    programs: &'a Programs,
    hosts: String,
    members: Group,
    followers: Vec<(Language, Group)>,
    lock: Group,
    kazoo_lock: Group,
    leader: Group,
    kazoo_leader: Group,
    stored: usize,
}

impl<'a> Stage<'a> {
    fn open(programs: &'a Programs, hosts: String) -> Result<Self> {
        let mut stage = Self {
            programs,
            hosts,
            members: Group::new("membership")?,
            followers: Vec::new(),
            lock: Group::new("lock of Curator's kind")?,
            kazoo_lock: Group::new("lock of kazoo's kind")?,
            leader: Group::new("election of Curator's kind")?,
            kazoo_leader: Group::new("election of kazoo's kind")?,
            stored: 0,
        };
        for language in Language::ALL {
            let member = stage.command(language, "membership", language.name());
            stage.members.start(language.name(), &member)?;
            let mut follower = Group::new("configuration")?;
            let mut command = programs.example(language, "configuration");
            command.push(stage.hosts.clone());
            follower.start(language.name(), &command)?;
            stage.followers.push((language, follower));
        }
        for (language, name) in
            [(Language::Java, "java"), (Language::Rust, "rust-1"), (Language::Rust, "rust-2")]
        {
            let contender = stage.command(language, "lock", name);
            stage.lock.start(name, &contender)?;
            let candidate = stage.command(language, "leader", name);
            stage.leader.start(name, &candidate)?;
        }
        for name in ["python-1", "python-2", "python-3"] {
            let contender = stage.command(Language::Python, "lock", name);
            stage.kazoo_lock.start(name, &contender)?;
            let candidate = stage.command(Language::Python, "leader", name);
            stage.kazoo_leader.start(name, &candidate)?;
        }
        stage.all_see("java python rust", &["java", "python", "rust"])?;
        Ok(stage)
    }

    /// Checks that each watcher sees a change of the configuration, each contender gets the lock,
    /// and there is a leader.
    fn everything_goes_on(&mut self, value: &str) -> Result<()> {
        let marks: Vec<_> = self.followers.iter().map(|(_, group)| group.mark()).collect();
        self.store(value)?;
        for ((_, follower), since) in self.followers.iter().zip(marks) {
            hears(follower, since, value)?;
        }
        for (group, names) in [
            (&self.lock, ["java", "rust-1", "rust-2"]),
            (&self.kazoo_lock, ["python-1", "python-2", "python-3"]),
        ] {
            let since = group.mark();
            for name in names {
                group.wait_line(since, &format!("{name} holds the lock"))?;
            }
        }
        for group in [&self.leader, &self.kazoo_leader] {
            self.leading(group)?;
        }
        Ok(())
    }

    /// Checks that without an ensemble there is no leader, and that the holder of a lock releases
    /// it.
    fn everything_stops_without(&mut self, ensemble: &mut Ensemble) -> Result<()> {
        (0..3).try_for_each(|member| ensemble[member].kill())?;
        for group in [&self.lock, &self.kazoo_lock, &self.leader, &self.kazoo_leader] {
            group.wait(Mark::default(), "all locks are released", |lines| {
                Owner::after(lines).is_none().then_some(())
            })?;
        }
        ensemble.start_all().map(drop)
    }

    /// Kills instances. The others notice, and new ones replace them.
    fn instances_die(&mut self) -> Result<()> {
        self.members.kill("rust")?;
        for name in ["rust-1", "rust-2"] {
            self.leader.kill(name)?;
        }
        let first = self.leading(&self.kazoo_leader)?;
        self.kazoo_leader.kill(&first)?;
        let holders = [holding(&self.lock)?, holding(&self.kazoo_lock)?];
        self.lock.kill(&holders[0])?;
        self.kazoo_lock.kill(&holders[1])?;

        self.all_see("java python", &["java", "python"])?;
        ensure!(self.leading(&self.leader)? == "java", "only one of Java was left to lead");
        ensure!(self.leading(&self.kazoo_leader)? != first, "a killed instance must not lead");
        for (group, dead) in [(&self.lock, &holders[0]), (&self.kazoo_lock, &holders[1])] {
            ensure!(holding(group)? != *dead, "a killed instance must not hold the lock");
        }

        let member = self.command(Language::Rust, "membership", "rust");
        self.members.start("rust", &member)?;
        for name in ["rust-1", "rust-2"] {
            let candidate = self.command(Language::Rust, "leader", name);
            self.leader.start(name, &candidate)?;
        }
        let candidate = self.command(Language::Python, "leader", &first);
        self.kazoo_leader.start(&first, &candidate)?;
        let contender = self.command(language_of(&holders[0]), "lock", &holders[0]);
        self.lock.start(&holders[0], &contender)?;
        let contender = self.command(Language::Python, "lock", &holders[1]);
        self.kazoo_lock.start(&holders[1], &contender)?;
        self.all_see("java python rust", &["java", "python", "rust"])
    }

    /// Suspends instances until their sessions have expired. After they are resumed, they notice
    /// this and recover.
    fn instances_stand_still(&mut self) -> Result<()> {
        for name in ["java", "python"] {
            self.members.pause(name)?;
        }
        for (language, follower) in &mut self.followers {
            follower.pause(language.name())?;
        }
        self.leader.pause("java")?;
        let first = self.leading(&self.kazoo_leader)?;
        self.kazoo_leader.pause(&first)?;
        let holders = [holding(&self.lock)?, holding(&self.kazoo_lock)?];
        self.lock.pause(&holders[0])?;
        self.kazoo_lock.pause(&holders[1])?;
        self.store("while they stood still")?;

        self.all_see("rust", &["rust"])?;
        let successor = self.leading(&self.leader)?;
        ensure!(successor.starts_with("rust"), "{successor} leads, although it was stopped");
        ensure!(self.leading(&self.kazoo_leader)? != first, "{first} leads, although it was stopped");
        for (group, stopped) in [(&self.lock, &holders[0]), (&self.kazoo_lock, &holders[1])] {
            ensure!(holding(group)? != *stopped, "{stopped} holds the lock, although it was stopped");
        }

        let since = self.members.mark();
        let led = [self.leader.mark(), self.kazoo_leader.mark()];
        for name in ["java", "python"] {
            self.members.resume(name)?;
        }
        for (language, follower) in &mut self.followers {
            let since = follower.mark();
            follower.resume(language.name())?;
            hears(follower, since, "while they stood still")?;
        }
        self.leader.resume("java")?;
        self.kazoo_leader.resume(&first)?;
        self.lock.resume(&holders[0])?;
        self.kazoo_lock.resume(&holders[1])?;
        self.leader.wait_line(led[0], "java does not lead any more")?;
        self.kazoo_leader.wait_line(led[1], &format!("{first} does not lead any more"))?;
        for name in ["java", "python"] {
            self.members.wait_line(since, &format!("{name} is a member"))?;
        }
        self.all_see("java python rust", &["java", "python", "rust"])
    }

    /// Suspends the Rust instances until their sessions have expired. They took over from the other suspended
    /// instances.
    fn the_others_stand_still(&mut self) -> Result<()> {
        self.members.pause("rust")?;
        let first = self.leading(&self.leader)?;
        for name in ["rust-1", "rust-2"] {
            self.leader.pause(name)?;
        }
        self.all_see("java python", &["java", "python"])?;
        ensure!(self.leading(&self.leader)? == "java", "only one of Java was left to lead");

        let since = self.members.mark();
        let led = self.leader.mark();
        self.members.resume("rust")?;
        for name in ["rust-1", "rust-2"] {
            self.leader.resume(name)?;
        }
        self.leader.wait_line(led, &format!("{first} does not lead any more"))?;
        self.members.wait_line(since, "rust is a member")?;
        self.all_see("java python rust", &["java", "python", "rust"])
    }

    /// Checks in the transcript that there were never two lock holders or two leaders at the same time.
    fn nobody_was_second(&self) -> Result<()> {
        for group in [&self.lock, &self.kazoo_lock, &self.leader, &self.kazoo_leader] {
            let lines = group.lines();
            let mut owner = Owner::default();
            for line in &lines {
                owner.handle_line(line).with_context(|| transcript(&lines))?;
            }
        }
        Ok(())
    }

    /// Waits for a leader and returns it.
    fn leading(&self, group: &Group) -> Result<String> {
        group.wait(Mark::default(), "anybody leads", Owner::after)
    }

    /// Checks that the last output of each watcher lists these instances.
    fn all_see(&self, who: &str, watchers: &[&str]) -> Result<()> {
        watchers.iter().try_for_each(|watcher| {
            let begin = format!("{watcher} sees ");
            self.members.wait(Mark::default(), &format!("{begin}{who}"), |lines| {
                let last = lines.iter().rev().find_map(|line| line.strip_prefix(&begin))?;
                (last == who).then_some(())
            })
        })
    }

    /// Stores a configuration, with each language in turn.
    fn store(&mut self, value: &str) -> Result<()> {
        let language = Language::ALL[self.stored % Language::ALL.len()];
        self.stored += 1;
        let mut command = self.programs.example(language, "configuration").into_iter();
        let said = Program::new(command.next().context("a command has a program")?)
            .args(command)
            .args([self.hosts.as_str(), value])
            .output()?;
        ensure!(said.contains(&format!("stored {value}")), "{} said {said}", language.name());
        Ok(())
    }

    fn command(&self, language: Language, example: &str, name: &str) -> Vec<String> {
        let mut command = self.programs.example(language, example);
        command.extend([self.hosts.clone(), name.to_owned()]);
        command
    }
}

fn hears(follower: &Group, since: Mark, value: &str) -> Result<()> {
    let end = format!(" is {value}");
    follower.wait(since, &end, |lines| lines.iter().any(|line| line.ends_with(&end)).then_some(()))
}

/// Waits for the next holder of the lock.
fn holding(group: &Group) -> Result<String> {
    group.wait(group.mark(), "anybody holds the lock", |lines| {
        lines.iter().find_map(|line| line.strip_suffix(" holds the lock")).map(str::to_owned)
    })
}

fn language_of(name: &str) -> Language {
    if name.starts_with("java") { Language::Java } else { Language::Rust }
}

/// Tracks the single owner of a lock or an election, line by line.
#[derive(Default)]
struct Owner(Option<String>);

impl Owner {
    fn after(lines: &[String]) -> Option<String> {
        let mut owner = Self::default();
        for line in lines {
            // Errors are checked elsewhere.
            let _ = owner.handle_line(line);
        }
        owner.0
    }

    fn handle_line(&mut self, line: &str) -> Result<()> {
        let Some((name, what)) = line.split_once(' ') else { return Ok(()) };
        match what {
            "holds the lock" | "leads" => {
                let before = self.0.replace(name.to_owned());
                ensure!(
                    before.is_none(),
                    "both {} and {name} believed to be the only one",
                    before.unwrap_or_default()
                );
            }
            // A suspended instance cannot know that its session has expired. Until it is resumed,
            // only its session counts.
            "releases the lock" | "does not lead any more" | "is killed" | "is paused" => self.end(name),
            stops if stops.starts_with("stops") => self.end(name),
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self, name: &str) {
        if self.0.as_deref() == Some(name) {
            self.0 = None;
        }
    }
}
