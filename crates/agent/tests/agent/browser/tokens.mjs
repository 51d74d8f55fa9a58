// The page of an agent that serves TLS and requires tokens.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { agent, command, freePort, machine } from "./bruit.mjs";
import { nodes, open, openTabs, shot, until, violations } from "./browser.mjs";
import { press, save, untilText } from "./dashboard.mjs";

const SCOPES = { editor: "read,write:kv:app/", viewer: "read", blind: "write", partial: "read:kv:app/" };
/** The lines of the settings, by the name of their token. */
const entries = {};
let here, browser, server, address;

const path = (name) => join(here.folder, name);
const secret = (name) => readFileSync(path(name), "utf8").trim();
function configure(...names) {
  const rule = `http_auth = "${names.includes("readOnly") ? "read-only" : "require"}"\n`;
  writeFileSync(path("bruit.toml"), rule + names.map((name) => entries[name] ?? "").join(""));
}

before(async () => {
  [here, browser] = [machine(), await open()];
  const [cert, key, port] = [path("cert.pem"), path("key.pem"), freePort()];
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost".split(" ");
  execFileSync("openssl", [...request, "-out", cert, "-keyout", key], { stdio: "ignore" });
  for (const [name, scopes] of Object.entries(SCOPES))
    entries[name] = command(here, "tokens", "generate", name, "--scope", scopes, "--out", path(name));
  configure(...Object.keys(SCOPES));
  server = await agent(here, "a", port, "-c", path("bruit.toml"), "--tls-cert", cert, "--tls-key", key);
  address = `https://localhost:${port}`;
  command(here, "wait", "--ready");
  for (const name of ["app/colour", "other"]) command(here, "kv", "put", name, "blue");
});
afterEach(() => browser.closePages());
after(async () => {
  await browser?.close();
  await server?.stop();
  here?.clear();
});

async function signIn(page, token) {
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.getByRole("dialog").getByRole("button", { name: "Sign in" }).click();
}

function reload(...names) {
  configure(...names);
  command(here, "reload");
}

test("the page asks for a token, streams with it, and asks again when it is revoked", async () => {
  const urls = [];
  const prepare = (page) => page.on("request", (request) => urls.push(request.url()));
  const page = await browser.visit(`${address}/#cluster`, { prepare });
  await signIn(page, "wrong");
  await page.getByText("does not accept this token").waitFor();
  await shot(page, "tokens-sign-in");
  assert.deepEqual(await violations(page), []);
  for (const name of ["blind", "partial"]) {
    await signIn(page, secret(name));
    await page.getByText(`needs the full scope read, but token ${name} has only ${SCOPES[name]}.`).waitFor();
  }

  await signIn(page, ` ${secret("viewer")} `);
  await nodes(page, 1, "alive");
  await page.locator('body[data-connection="live"]').waitFor();
  command(here, "event", "streamed");
  await until(async () => /streamed/.test(await page.locator("#events").textContent()), "the event");
  await page.click("nav >> text=Changes");
  await page.locator("#view-changes td", { hasText: "this agent started" }).waitFor();
  for (const route of ["changes", "overview", "overview/services"]) {
    const headers = { authorization: `Bearer ${secret("blind")}` };
    assert.equal((await page.request.get(`${address}/v1/${route}`, { headers })).status(), 403);
  }
  const stored = await page.evaluate(() => JSON.stringify([location.href, document.cookie, localStorage, sessionStorage]));
  for (const text of [stored, await page.content(), ...urls]) assert.ok(!text.includes(secret("viewer")), text);

  reload("editor", "blind");
  await page.getByText("has been revoked").waitFor();
  assert.deepEqual(page.faults.filter((fault) => !/status of 401/.test(fault)), []);
});

test("only the keys under the token's prefix can be edited", async () => {
  const page = await browser.visit(`${address}/#kv?key=other`);
  await signIn(page, secret("editor"));
  await page.getByText("Your token may not change this key").waitFor();
  assert.equal(await page.getByRole("button", { name: /^(Edit|Delete)$/ }).count(), 0);
  await shot(page, "tokens-keys");

  await page.evaluate(() => (location.hash = "#kv?key=app/colour"));
  await page.getByRole("button", { name: "Edit", exact: true }).click();
  await page.locator("#view-kv textarea").fill("green");
  await page.getByRole("button", { name: "Save" }).click();
  await until(() => command(here, "kv", "get", "app/colour").trim() === "green", "the new value");

  await page.getByRole("button", { name: "Edit", exact: true }).waitFor();
  await page.getByRole("button", { name: "Sign out editor" }).click();
  await page.getByRole("button", { name: "Sign in" }).waitFor();
});

test("drafts end with a sign-out, and with the revocation of the token", async () => {
  const endings = {
    signOut(page) {
      // The browser asks before it discards a draft.
      page.once("dialog", (dialog) => dialog.accept());
      return press(page, "Sign out editor");
    },
    async revoke(page) {
      // Nobody may be there to answer such a question.
      page.once("dialog", (dialog) => dialog.dismiss());
      reload("viewer");
      await page.getByText("unsaved edits have been discarded").waitFor();
    },
  };
  reload("editor", "viewer");
  for (const [name, end] of Object.entries(endings)) {
    const page = await browser.visit(`${address}/#kv?new=1`);
    await signIn(page, secret("editor"));
    await page.fill("textarea", "private");
    await page.goto(`${address}/#kv?key=app/colour`);
    await press(page, "Edit");
    await page.fill("textarea", "private");
    await end(page);
    await signIn(page, secret("viewer"));
    await untilText(page, "#view-kv .details", /Written by[^]*Your token may not/);
    assert.equal(await page.inputValue("textarea"), "", name);
    await page.goto(`${address}/#kv?new=1`);
    await page.locator("textarea").waitFor();
    assert.equal(await page.inputValue("textarea"), "", name);
    await page.context().close();
  }
});

test("tabs share a stream, but each needs a token of its own that may read", async () => {
  const untilRevoked = (tab) => tab.getByText("has been revoked").waitFor();
  const names = ["t1", "t2", "t3", "t4", "t5", "t6", "t7"];
  for (const name of names) entries[name] = command(here, "tokens", "generate", name, "--scope", "read", "--out", path(name));
  reload(...names);
  const locked = await browser.visit(`${address}/#cluster`);
  await locked.getByRole("dialog").waitFor();
  await locked.evaluate(async () => {
    const { World } = await import("/page/world.js");
    window.itemsRead = 0;
    World.prototype.onItem = () => (window.itemsRead += 1);
  });
  const tabs = await openTabs(locked, names.map(() => locked.url()));
  for (const [i, tab] of tabs.entries()) await signIn(tab, secret(names[i]));
  for (const tab of tabs) await tab.locator('body[data-connection="live"]').waitFor();
  while (tabs.length > 5) {
    // The token stays valid, but may no longer read.
    const name = names.pop();
    entries[name] = entries[name].replace('"read"', '"write"');
    reload(name, ...names);
    await untilRevoked(tabs.pop());
    command(here, "event", `without-${name}`);
    for (const tab of tabs) await untilText(tab, "#events", new RegExp(`without-${name}`));
  }
  assert.equal(await locked.evaluate(() => window.itemsRead), 0);
});

test("a read-only page gives the reason, and offers a sign-in", async () => {
  reload("readOnly", "editor");
  const page = await browser.visit(`${address}/#kv?key=app/colour`);
  await untilText(page, "#view-kv .details", /http_auth makes this listener read-only without a token/);
  await shot(page, "read-only");
  const offer = page.locator("#view-kv").getByRole("button", { name: "Sign in" });
  await offer.first().click();
  await shot(page, "read-only-sign-in");
  await press(page, "Cancel");
  await offer.last().click();
  await signIn(page, secret("editor"));
  await press(page, "Edit");
  await page.fill("textarea", "red");
  await save(page);
  assert.equal(command(here, "kv", "get", "app/colour").trim(), "red");

  reload("readOnly");
  await page.getByText("has been revoked").waitFor();
  await press(page, "Cancel");
  await untilText(page, "#view-kv .details", /red[^]*read-only without a token/);
});
