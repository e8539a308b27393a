// Live updates, one request for a double click, the choice of light or dark, and the key "/". Everything else works
// without script.
"use strict";

const UPDATE_INTERVAL_MS = 2000;
const UPDATE_TIMEOUT_MS = 8000;
// The age from which figures are marked as old: two updates are missing.
const OLD_FROM_MS = 5000;
const root = document.documentElement;
const byId = (id) => document.getElementById(id);
let paused = false;
let updatedAt = new Date();
let isSending = false;

// Makes a node equal to a fresh one. Parts that are equal stay in place, and so keep the selection and the focus.
function adopt(node, fresh) {
  if (node.isEqualNode(fresh)) return;
  if (node.nodeName !== fresh.nodeName || node instanceof Text) return node.replaceWith(fresh);
  for (const name of node.getAttributeNames()) if (!fresh.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of fresh.attributes) node.setAttribute(name, value);
  const [children, freshChildren] = [[...node.childNodes], [...fresh.childNodes]];
  for (const child of children.slice(freshChildren.length)) child.remove();
  freshChildren.forEach((child, at) => (children[at] ? adopt(children[at], child) : node.append(child)));
}

async function update() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(UPDATE_TIMEOUT_MS) });
  if (!response.ok) throw new Error(response.statusText);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (paused) return;
  for (const part of document.querySelectorAll("[data-live]")) adopt(part, page.getElementById(part.id));
  updatedAt = new Date();
}

async function keepUpdating() {
  if (!paused && !document.hidden) byId("lost").hidden = await update().then(() => true, () => false);
  setTimeout(keepUpdating, UPDATE_INTERVAL_MS);
}

// Has its own timer, because an update can wait for its answer, and a hidden page gets none.
function markAge() {
  const time = `${updatedAt.toISOString().slice(0, 19).replace("T", " ")} UTC`;
  adopt(byId("updated").firstChild, new Text(time));
  byId("old").hidden = !paused && new Date() - updatedAt < OLD_FROM_MS;
}

addEventListener("DOMContentLoaded", () => {
  byId("theme").onclick = () => {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    const next = (root.dataset.theme || system) === "dark" ? "light" : "dark";
    root.dataset.theme = next === system ? "" : next;
    localStorage.setItem("zke-theme", root.dataset.theme);
  };
  const row = document.querySelector("tr[aria-current]");
  const list = row?.closest(".scroll");
  if (list) list.scrollTop = row.offsetTop - list.clientHeight / 2;
  if (!byId("pause")) return;
  byId("pause").onclick = ({ target }) => {
    paused = !paused;
    target.textContent = paused ? "Resume updates" : "Pause updates";
  };
  setTimeout(keepUpdating, UPDATE_INTERVAL_MS);
  setInterval(markAge, UPDATE_INTERVAL_MS / 8);
});

// The browser shows only the answer to the last request. A second one would fail, because the first has made the change.
addEventListener("submit", (event) => {
  if (event.target.method !== "post") return;
  if (isSending) event.preventDefault();
  isSending = true;
});

// The user has stopped the request.
window.navigation?.addEventListener("navigateerror", () => (isSending = false));

// After Back, a browser may show a page from its memory. A form stays, because it has the user's text.
addEventListener("pageshow", ({ persisted }) => {
  isSending = false;
  if (persisted && !document.querySelector("main form[method=post]")) location.reload();
});

addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  byId("go").focus();
});

root.classList.add("script");
root.dataset.theme = localStorage.getItem("zke-theme") ?? "";
