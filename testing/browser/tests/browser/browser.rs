//! Chromium, used as a person uses it: by the texts of links, buttons and labels.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;
use thirtyfour::common::command::FormatRequestData;
use thirtyfour::prelude::*;
use thirtyfour::{RequestData, SessionId};
use zke_kit::ports::free_ports;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_kit::{packages, python};

const PATIENCE: Duration = Duration::from_secs(120);
/// The flags of Chromium. The pipe makes it exit together with its driver. Names in `.test` stand for other websites.
const FLAGS: [&str; 12] = [
    "--hide-scrollbars",
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--remote-debugging-pipe",
    "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE localhost",
];
/// A script that runs all rules of axe-core in the light theme, and the rule about contrast in the dark one.
const AUDIT: &str = "
    const check = async (theme, options) => {
        document.documentElement.dataset.theme = theme;
        const { violations, passes } = await axe.run(options);
        if (passes.length == 0) return [`${theme}: no rule passed`];
        return violations.map((rule) => `${theme}: ${rule.id}: ${rule.nodes[0].html} ${rule.nodes[0].failureSummary}`);
    };
    return check('dark', { runOnly: ['color-contrast'] }).then(async (dark) => dark.concat(await check('', {})));";
/// A script that counts the forms that the page sends. It runs after the page's own listener.
const COUNT_FORMS: &str = "
    window.isOld = true;
    localStorage.forms = 0;
    addEventListener('submit', (event) => localStorage.forms = Number(localStorage.forms) + !event.defaultPrevented);";
/// A latency at which the second click of a double click comes well before the answer to the first.
pub const LATENCY: Duration = Duration::from_millis(600);

pub struct Browser {
    pub driver: WebDriver,
    axe: String,
    _chromedriver: Running,
    _folder: TempDir,
}

impl Browser {
    pub async fn start() -> Browser {
        let progress = Progress::default();
        let needs = [("chromium", "chromium"), ("chromedriver", "chromium-driver")];
        packages::install_programs(&needs, &progress).unwrap();
        let axe = fs::read_to_string(python::axe_core(&progress).unwrap()).unwrap();
        let (folder, port) = (TempDir::new().unwrap(), free_ports(1).unwrap()[0]);
        let program = Program::from(attached()).args(["chromedriver", &format!("--port={port}")]);
        let chromedriver =
            Running(program.env("TMPDIR", folder.path()).spawn(&folder.path().join("log")).unwrap());
        wait_until("chromedriver listens", SERVE_LIMIT, || TcpStream::connect(("127.0.0.1", port)).is_ok())
            .unwrap();
        let mut chromium = DesiredCapabilities::chrome();
        // Chromium cannot use its sandbox when it runs as root.
        for flag in FLAGS.into_iter().chain(rustix::process::geteuid().is_root().then_some("--no-sandbox")) {
            chromium.add_arg(flag).unwrap();
        }
        let driver = WebDriver::new(format!("http://127.0.0.1:{port}"), chromium).await.unwrap();
        driver.set_script_timeout(PATIENCE).await.unwrap();
        driver.set_window_rect(0, 0, 1_280, 1_000).await.unwrap();
        Browser { driver, axe, _chromedriver: chromedriver, _folder: folder }
    }

    pub async fn quit(self) {
        self.driver.quit().await.unwrap();
    }

    pub async fn open(&self, url: &str) {
        self.driver.goto(url).await.unwrap();
    }

    pub async fn run(&self, script: &str) -> Value {
        self.driver.execute(script, []).await.unwrap().json().clone()
    }

    /// Waits until an expression is true. While a page is loading, scripts may fail.
    pub async fn until(&self, condition: &str) {
        let (begun, script) =
            (Instant::now(), format!("return document.readyState == 'complete' && {condition}"));
        while !self.driver.execute(&script, []).await.is_ok_and(|answer| answer.json() == true) {
            if begun.elapsed() > PATIENCE {
                panic!("never true: {condition}\n{}", self.run("return document.body.innerText").await);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until a text is visible. Any white space counts as one space.
    pub async fn sees(&self, text: &str) {
        self.until(&format!(r"document.body.innerText.replace(/\s+/g, ' ').includes({})", json!(text))).await;
    }

    /// Clicks the last link, button or label with this text.
    pub async fn click(&self, text: &str) {
        self.control(text).await.click().await.unwrap();
    }

    /// Clicks, and waits for the next page.
    pub async fn follow(&self, text: &str) {
        self.run("window.isOld = true").await;
        self.click(text).await;
        self.until("!window.isOld").await;
    }

    /// Clicks twice on a slow network, and waits for the next page. Returns the number of forms that were sent.
    pub async fn double_click(&self, text: &str) -> Value {
        self.run(COUNT_FORMS).await;
        self.set_latency(LATENCY).await;
        // The small move between the clicks takes the driver's default time, a quarter of a second.
        let first = self.driver.action_chain().click_element(&self.control(text).await);
        first.move_by_offset(1, 0).click().perform().await.unwrap();
        self.until("!window.isOld").await;
        self.set_latency(Duration::ZERO).await;
        self.run("return Number(localStorage.forms)").await
    }

    /// Delays every answer of the server.
    pub async fn set_latency(&self, latency: Duration) {
        self.driver.cmd(SetLatency(latency)).await.unwrap();
    }

    pub async fn back(&self) {
        self.driver.back().await.unwrap();
    }

    pub async fn reload(&self) {
        self.driver.refresh().await.unwrap();
    }

    /// Replaces the content of the field whose label begins with this text.
    pub async fn fill(&self, label: &str, text: &str) {
        let field = self.field(label).await;
        field.clear().await.unwrap();
        field.send_keys(text).await.unwrap();
    }

    /// Waits until the field whose label begins with this text has a content. A browser restores it after the page has
    /// loaded.
    pub async fn holds(&self, label: &str, text: &str) {
        let name = self.field(label).await.attr("name").await.unwrap().unwrap();
        self.until(&format!("document.querySelector('main [name={name}]').value == {}", json!(text))).await;
    }

    /// Types wherever the focus is.
    pub async fn press(&self, keys: &str) {
        self.driver.action_chain().send_keys(keys).perform().await.unwrap();
    }

    /// Fills in the login form, which must be open.
    pub async fn log_in(&self, scheme: &str, user: &str, password: &str) {
        self.fill("User", user).await;
        self.fill("Password", password).await;
        self.click(scheme).await;
        self.follow("Log in").await;
    }

    /// Fails if axe-core finds an accessibility problem, or if the page has loaded anything from elsewhere.
    pub async fn audit(&self) {
        let url = self.driver.current_url().await.unwrap();
        assert_eq!(self.run(&format!("{};\n{AUDIT}", self.axe)).await, json!([]), "{url}");
        self.until("performance.getEntriesByType('resource').every((one) => one.name.startsWith(origin))")
            .await;
    }

    /// Saves a picture of the whole page.
    pub async fn photograph(&self, file: &Path) {
        self.driver.set_window_rect(0, 0, 1_280, 600).await.unwrap();
        self.until("innerHeight <= 600").await;
        let height =
            self.run("return document.body.scrollHeight + 601 - innerHeight").await.as_u64().unwrap();
        self.driver.set_window_rect(0, 0, 1_280, height as u32).await.unwrap();
        self.driver.screenshot(file).await.unwrap();
    }

    async fn control(&self, text: &str) -> WebElement {
        self.find(&format!("(//a | //button | //label)[normalize-space() = '{text}'][last()]")).await
    }

    async fn field(&self, label: &str) -> WebElement {
        let inside = format!("//label[starts-with(., '{label}')]/*[self::input or self::textarea]");
        self.find(&format!("{inside} | //input[@aria-label = '{label}']")).await
    }

    async fn find(&self, xpath: &str) -> WebElement {
        match self.driver.find(By::XPath(xpath)).await {
            Ok(element) => element,
            Err(_) => panic!("not found: {xpath}\n{}", self.run("return document.body.innerText").await),
        }
    }
}

/// A command that only Chromium's driver has.
#[derive(Debug)]
struct SetLatency(Duration);

impl FormatRequestData for SetLatency {
    fn format_request(&self, session: &SessionId) -> RequestData {
        let conditions = json!({"network_conditions": {"latency": self.0.as_millis(), "throughput": -1}});
        RequestData::new("POST".parse().unwrap(), format!("session/{session}/chromium/network_conditions"))
            .add_body(conditions)
    }
}
