// The key-value browser of an agent's page.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { before, test } from "node:test";
import { command, freePort } from "./bruit.mjs";
import { assertNoErrors, shot, until } from "./browser.mjs";
import {
  assertPresentable, elementCount, fixture, focusedText, keysOf, MARKUP, MAX_ELEMENTS, press, rowIds, save, tabTo, untilEqual,
  untilRows, untilText,
} from "./dashboard.mjs";

const DETAILS = "#view-kv .details";

const { browser, here, start, startOn } = await fixture();
let server;
const { read, write, url } = keysOf(() => server);

before(async () => {
  server = await start("a");
  command(here, "wait", "--ready", "--agent", "a");
});

test("keys are browsed by prefix with their write times and TTLs, and each step has a URL", async () => {
  const page = await browser.visit(url({}));
  await untilText(page, "#view-kv", /synced[^]*The store is empty/);
  await write({ key: "app/db/host", value: "db-1" }, { key: "app/lease", value: "x", ttl: "3h" }, { key: "motd", value: "hi" });
  await untilRows(page, ["app/", "motd"]);
  await page.click("tbody >> text=app/");
  await untilRows(page, ["app/db/", "app/lease"]);
  const { version } = await read("app/lease");
  await untilText(page, "tr[data-id='app/lease']", /\d\d:\d\d:\d\d\s+2 h \d+ min/);
  await page.click("tbody >> text=lease");
  await untilText(page, DETAILS, new RegExp(`${version}[^]*expires in 2 h`));
  assert.equal(new URL(page.url()).hash, "#kv?prefix=app/&key=app/lease");
  const lines = await page.locator("#sync-state > *").evaluateAll((parts) => parts.map((part) => part.offsetTop));
  assert.equal(new Set(lines).size, 1, "the status line wraps");
  await shot(page, "keys");
  await assertPresentable(page);
  await page.goBack();
  await page.goBack();
  await untilRows(page, ["app/", "motd"]);
  await page.getByRole("searchbox").fill("app/db/h");
  await untilRows(page, ["app/db/host"]);
  assertNoErrors(page);
});

test("a key is created, edited and deleted with the keyboard alone", async () => {
  const page = await browser.visit(url({ prefix: "typed/" }));
  const activate = async (text) => {
    await page.locator("#view-kv").getByText(text, { exact: true }).filter({ visible: true }).waitFor();
    await tabTo(page, text);
    await page.keyboard.press("Enter");
  };
  await activate("New key");
  await page.locator(".editor").waitFor();
  await page.keyboard.type("k");
  await page.keyboard.press("Tab");
  await page.keyboard.type("one");
  // Escape must not discard the form.
  for (const key of ["Escape", "Tab", "Tab"]) await page.keyboard.press(key);
  await page.keyboard.type("2 hours");
  await page.keyboard.press("Enter");
  await untilText(page, DETAILS, /expires in [12] h[^]*one/);
  await activate("Edit");
  await page.keyboard.type(" two");
  await activate("Save");
  await untilText(page, ".stored-value", /^one two$/);
  assert.ok((await read("typed/k")).left_ms > 3_600_000, "an edit keeps the TTL");
  await activate("Delete");
  await activate("Delete key");
  await untilText(page, "#view-kv", /No key has this prefix/);
  assert.equal(await read("typed/k"), undefined);
  await untilEqual(() => focusedText(page), "Key prefix");
  assertNoErrors(page);
});

test("an unsaved edit survives a look at another key", async () => {
  await write({ key: "draft/a", value: "old" }, { key: "draft/b", value: "other" });
  const page = await browser.visit(url({ prefix: "draft/", key: "draft/a" }));
  await press(page, "Edit");
  await page.fill("textarea", "new");
  await page.click("tr[data-id='draft/b'] a");
  await untilText(page, ".stored-value", /other/);
  await page.goBack();
  await untilEqual(() => page.inputValue("textarea"), "new");
  await untilText(page, DETAILS, /Written by/);
  await save(page);
  assert.equal((await read("draft/a")).value, "new");
  assertNoErrors(page);
});

test("a write never replaces a version that the user has not seen", async () => {
  await write({ key: "shared", value: "old" });
  const page = await browser.visit(url({ key: "shared" }));
  /** Makes another client write just before the page's next write reaches the agent. */
  const race = (value) =>
    page.route("**/v1/kv", (route) => write({ key: "shared", value }).then(() => route.continue()), { times: 1 });
  await press(page, "Edit");
  await page.fill("textarea", "mine");
  await race("theirs");
  await press(page, "Save");
  await untilText(page, DETAILS, /theirs[^]*The key has changed/);
  assert.deepEqual([(await read("shared")).value, await page.inputValue("textarea")], ["theirs", "mine"]);
  await shot(page, "conflict");
  await assertPresentable(page);
  await save(page, "Overwrite");
  await untilText(page, ".stored-value", /mine/);

  await press(page, "Delete");
  await race("newer");
  await press(page, "Delete key");
  await untilText(page, DETAILS, /newer[^]*It was not deleted/);

  await page.click("text=New key");
  await page.fill("[name=key]", "shared");
  await press(page, "Save");
  await untilText(page, DETAILS, /already exists/);
  await page.fill("[name=key]", "other");
  await page.fill("[name=ttl]", "30");
  await press(page, "Save");
  await untilText(page, DETAILS, /refused.+30s for seconds/);
  assert.equal((await read("shared")).value, "newer");
});

test("unusual keys can be opened and edited, and markup stays text", async () => {
  const keys = ["..", ".", "x/../y", "/lead", "x//z", "x/", " two  spaces ", "100%", "%2F", "a#b?c&d=e+f", MARKUP, "ключ🔑"];
  await write(...keys.map((key) => ({ key, value: `<script>alert(1)</script>${key}` })));
  const page = await browser.visit(url({}));
  for (const key of keys) {
    await page.getByRole("searchbox").fill(key);
    await untilEqual(() => new URLSearchParams(new URL(page.url()).hash.split("?")[1]).get("prefix"), key);
    await page.locator(`tr[data-id=${JSON.stringify(key)}] a:not(.folder)`).click();
    await untilEqual(() => page.textContent(".stored-value"), `<script>alert(1)</script>${key}`);
    assert.equal(await page.locator("main :is(img, script)").count(), 0);
    await press(page, "Edit");
    await page.fill("textarea", `edited ${key}`);
    await save(page);
    assert.equal((await read(key)).value, `edited ${key}`);
  }
  assertNoErrors(page);
});

test("blank and long keys have legible names, and binary values no preview", async () => {
  const long = `odd/${"W".repeat(1_017)}end`;
  await write({ key: "odd/  ", value: "blank" }, { key: "odd/nul", value: "a\0b" }, { key: long, value: "visible" });
  const page = await browser.visit(url({ prefix: "odd/", key: long }));
  await untilText(page, "#view-kv tbody", /^\\u\{20\}\\u\{20\}\s+blank[^]*W…W+end\s+visible[^]*nul\s+binary/);
  await untilText(page, DETAILS, new RegExp(`visible[^]*${long}`));
  const { y, height } = await page.locator(".stored-value").boundingBox();
  assert.ok(y + height < page.viewportSize().height / 2 + 100, `the value is at ${y}`);
  await shot(page, "odd-keys");
  assertNoErrors(page);
});

test("binary and large values are shown in part, and survive an edit and a download unchanged", async () => {
  const values = {
    binary: [Buffer.from(Array.from({ length: 1 << 20 }, (_, i) => i * 7)), /0000 {2}00 07 0e[^]*first 512 B of 1 MiB/],
    large: [Buffer.from("0123456789abcde\n".repeat(1 << 16)), /first 16,384 characters of 1 MiB/],
    windows: [Buffer.from("\ufeffa\r\nb\r\n"), /a\s+b/],
    mixed: [Buffer.from("a\r\nb\nc\r"), /a\s+b\s+c/],
    empty: [Buffer.alloc(0), /The value is empty/],
  };
  for (const [key, [bytes, shown]] of Object.entries(values)) {
    await write({ key, value_base64: bytes.toString("base64") });
    const page = await browser.visit(url({ key }));
    await untilText(page, DETAILS, shown);
    assert.ok((await page.textContent("main")).length < 30_000);
    const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
    assert.ok(bytes.equals(readFileSync(await download.path())), key);
    const before = await read(key);
    await press(page, "Edit");
    await save(page);
    const { version, value, value_base64 } = await read(key);
    assert.ok(version !== before.version && value === before.value && value_base64 === before.value_base64, key);
    assertNoErrors(page);
    await page.context().close();
  }
});

test("a read-only listener offers no edits", async () => {
  const port = freePort();
  const remote = await startOn(port, "remote", "--http", `0.0.0.0:${port}`, "--http-auth", "off");
  command(here, "kv", "put", "k", "visible", "--agent", "remote");
  const page = await browser.visit(url({ key: "k" }, remote));
  await untilText(page, DETAILS, /visible[^]*read-only/);
  assert.deepEqual(await page.locator("#view-kv :is(button, .primary):visible").allTextContents(), ["Sign in", "Download", "Sign in"]);
  await page.locator(DETAILS).getByRole("button", { name: "Sign in" }).click();
  await page.getByLabel("Token", { exact: true }).fill("ignored");
  await page.keyboard.press("Enter");
  await untilText(page, "#sign-in", /does not use tokens/);
  assertNoErrors(page);
});

test("a store that is not synced is unavailable rather than empty", async () => {
  const seed = `127.0.0.1:${freePort()}`;
  const page = await browser.visit(url({ key: "k" }, await start("new", "--join", seed)));
  await untilText(page, "#view-kv", /discovering[^]*store is unavailable[^]*bruit init --force/);
  assert.doesNotMatch(await page.innerText("#view-kv"), /empty|0 keys|does not exist|New key/);
  await start("seed", "--bind", seed);
  command(here, "kv", "put", "k", "arrived", "--agent", "seed");
  await untilText(page, DETAILS, /arrived/);
  await untilRows(page, ["k"]);
  assertNoErrors(page);
});

test("100,000 keys are paged with small responses and a bounded number of elements", async () => {
  const key = (i) => `many/${String(i).padStart(6, "0")}`;
  for (let first = 0; first < 100_000; first += 1_000) {
    await write(...Array.from({ length: 1_000 }, (_, i) => ({ key: key(first + i), value: "v" })));
  }
  const page50 = (first) => Array.from({ length: 50 }, (_, i) => key(first + i));
  const listings = [];
  const prepare = (page) => page.on("response", (response) => response.url().includes("/v1/kv?") && listings.push(response));
  const page = await browser.visit(url({ prefix: "many" }), { prepare });
  await untilRows(page, ["many/"]);
  await untilText(page, "#sync-state", /100,\d\d\d keys/);
  await page.click("tbody >> text=many/");
  await untilRows(page, page50(0));
  await page.click("#view-kv >> text=Next");
  await untilRows(page, page50(50));
  assert.ok((await elementCount(page)) < MAX_ELEMENTS, `${await elementCount(page)} elements`);
  await page.click("#view-kv >> text=Previous");
  await untilRows(page, page50(0));
  await page.goto(url({ prefix: "many/", after: key(99_949) }));
  await untilRows(page, page50(99_950));
  assert.equal(await page.getAttribute("#view-kv >> text=Next", "aria-disabled"), "true");
  assert.equal(new Set(listings.map((response) => response.url())).size, 4);
  assert.ok(listings.every((response) => Number(response.headers()["content-length"]) < 16_000));
  assertNoErrors(page);
});

test("paging skips no key, although JavaScript sorts some characters differently", async () => {
  const keysOf = (letter) => Array.from({ length: 30 }, (_, i) => `order/${letter}${i}${i % 2 ? "/" : ""}`);
  const keys = ["\uff21", "🔑", "🔒"].flatMap(keysOf);
  await write(...keys.map((key) => ({ key, value: "" })));
  const page = await browser.visit(url({ prefix: "order/" }));
  await until(async () => (await rowIds(page)).length === 50, "a full page");
  const firstPage = await rowIds(page);
  await page.click("#view-kv >> text=Next");
  await untilEqual(async () => [...firstPage, ...(await rowIds(page))].sort(), keys.sort());
});
