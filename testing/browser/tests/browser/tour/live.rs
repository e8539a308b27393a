//! The page that updates itself, with a selection, a pause, Back, and a member that hangs.

use crate::browser::Browser;
use crate::scene::Scene;
use crate::url;

const IS_OLD: &str = "These figures are not current";

#[tokio::test]
#[ignore = "needs Chromium: cargo xtask console test"]
async fn the_figures_are_current_or_marked_as_old() {
    let browser = Browser::start().await;
    let mut scene = Scene::start(3, "");
    let leader = scene.servers.leader().unwrap();
    let name = |step| format!("server.{}", (leader + step) % 3 + 1);
    browser.open(&url(&scene, leader)).await;
    browser.sees("Healthy").await;

    browser.run("getSelection().selectAllChildren(document.querySelector('tbody strong'))").await;
    browser.run("document.querySelector('#members .scroll').focus({ focusVisible: true })").await;
    scene.servers[(leader + 1) % 3].kill().unwrap();
    browser.sees(&format!("{} follower no answer", name(1))).await;
    // A new session is a log entry that the dead member lacks.
    let _client = scene.client(leader, "al:pass");
    browser.until(r"/no answer\s+[1-9]/.test(document.querySelector('table').innerText)").await;
    browser.until("getSelection() == 'server.1' && document.activeElement.matches('.scroll')").await;

    browser.click("Pause updates").await;
    browser.sees(IS_OLD).await;
    browser.follow("Tree").await;
    scene.servers[(leader + 2) % 3].kill().unwrap();
    browser.back().await;
    browser.sees("No quorum").await;
    browser.sees("Nodes may be out of date").await;
    browser.reload().await;
    browser.sees(&format!("{} this member follower no leader", name(0))).await;

    assert_eq!(browser.run("return document.getElementById('old').hidden").await, true);
    scene.servers[leader].pause().unwrap();
    browser.sees(IS_OLD).await;
    scene.servers[leader].resume().unwrap();
    browser.until("document.getElementById('old').hidden").await;
    browser.quit().await;
}
