// The key-value browser never loses an edit, and never misreports what became of one.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { before, test } from "node:test";
import { command, json } from "./bruit.mjs";
import { assertNoErrors, shot } from "./browser.mjs";
import { assertPresentable, fixture, keysOf, MARKUP, press, save, untilEqual, untilText } from "./dashboard.mjs";

const DETAILS = "#view-kv .details";
const DRAFTS = "#drafts";

const { browser, here, start } = await fixture();
let server;
const { read, write, url } = keysOf(() => server);

before(async () => {
  server = await start("a");
  command(here, "wait", "--ready", "--agent", "a");
});

/** Opens a page whose requests never time out, because a busy machine may hold them for long. */
function visitPatiently() {
  const prepare = (page) => page.addInitScript(() => (AbortSignal.timeout = () => new AbortController().signal));
  return browser.visit(url({}), { prepare });
}

/** Opens a key, and types a new value. */
async function edit(page, key, text) {
  await page.goto(url({ key }));
  await press(page, "Edit");
  await page.fill("textarea", text);
}

/** Presses a button, and returns the write that it sends, which is held until the test decides its fate. */
async function hold(page, button = "Save") {
  let resolve;
  const held = new Promise((onRoute) => (resolve = onRoute));
  await page.route("**/v1/kv", resolve, { times: 1 });
  await press(page, button);
  return held;
}

/** Presses a button that would discard typed text, and answers the page's question. */
async function answer(page, button, reply) {
  const answered = page.waitForEvent("dialog").then((dialog) => dialog[reply]());
  await Promise.all([answered, press(page, button)]);
}

/** Lets the agent apply a held write, without a response to the page. */
const apply = (route) => write(...route.request().postDataJSON().changes);

test("drafts survive every navigation, and are listed until they are cancelled", async () => {
  await write({ key: "nav/a", value: "old" }, { key: "nav/folder/b", value: "other" });
  const page = await browser.visit(url({ prefix: "nav/" }));
  await page.getByRole("link", { name: "New key" }).click();
  const typed = { "[name=key]": `nav/${MARKUP}`, textarea: "typed", "[name=ttl]": "1h" };
  for (const [field, text] of Object.entries(typed)) await page.fill(field, text);
  for (const target of ["tr[data-id='nav/a'] a", "a.folder", "nav >> text=Members", "nav >> text=Cluster", ".details:visible .close"]) {
    await page.click(target);
    await untilText(page, DRAFTS, /not saved\s+New key nav\/<img/);
    await page.click(`${DRAFTS} a`);
    await page.locator(DRAFTS).waitFor({ state: "hidden" });
    for (const [field, text] of Object.entries(typed)) assert.equal(await page.inputValue(field), text, target);
  }
  await answer(page, "Cancel", "dismiss");
  assert.equal(await page.inputValue("textarea"), "typed");
  await answer(page, "Cancel", "accept");

  await edit(page, "nav/a", "new");
  await page.getByLabel("Close the details").filter({ visible: true }).click();
  await untilText(page, DRAFTS, /^not saved\s+nav\/a\s*$/);
  await page.click(`${DRAFTS} a`);
  await answer(page, "Cancel", "accept");
  // An untouched form is no draft.
  await press(page, "Edit");
  await press(page, "Cancel");
  await press(page, "Edit");
  await page.click("nav >> text=Members");
  await page.locator("#view-members").waitFor();
  assert.ok(await page.isHidden(DRAFTS));
  assertNoErrors(page);
});

test("a pending save cannot be cancelled, and its outcome is shown in any view", async () => {
  await write(...["app/limits", "app/timeout", "app/banner", "app/owner"].map((key) => ({ key, value: "old" })));
  const page = await visitPatiently();
  await edit(page, "app/limits", "mine");
  const conflicting = await hold(page);
  await untilText(page, DETAILS, /Saving…/);
  await page.getByRole("button", { name: "Cancel" }).press("Enter");
  assert.deepEqual([await page.isVisible("textarea"), await page.isEditable("textarea")], [true, false]);
  await shot(page, "draft-saving");

  await edit(page, "app/timeout", "30");
  await page.fill("[name=ttl]", "soon");
  const invalid = await hold(page);
  await edit(page, "app/owner", "ops");
  const lost = await hold(page);
  await edit(page, "app/banner", "hello");
  const accepted = await hold(page);
  await page.click("nav >> text=Members");
  await untilText(page, DRAFTS, /(saving…\s+app\/\w+\s*){4}/);
  await write({ key: "app/limits", value: "theirs" });
  await Promise.all([conflicting.continue(), invalid.continue(), lost.abort(), accepted.continue()]);
  const outcomes = [
    /save refused\s+app\/limits\s.*key has changed/,
    /save refused\s+app\/timeout\s.*The TTL needs a number and a unit/,
    /outcome unknown\s+app\/owner\s.*may or may not/,
    /\nsaved\s+app\/banner/,
  ];
  for (const outcome of outcomes) await untilText(page, DRAFTS, outcome);
  await shot(page, "draft-outcomes");
  await assertPresentable(page);

  await page.click(`${DRAFTS} >> text=app/limits`);
  await untilText(page, DETAILS, /theirs[^]*Your edit is not saved/);
  assert.equal(await page.inputValue("textarea"), "mine");
  assert.doesNotMatch(await page.innerText(DRAFTS), /banner/);
  await page.click(`${DRAFTS} >> text=app/owner`);
  await save(page);
  assert.equal((await read("app/owner")).value, "ops");
});

test("a write whose response is lost is never reported as not saved", async () => {
  await write({ key: "lost", value: "old" });
  const page = await visitPatiently();
  const endings = {
    dropped: (route) => route.abort(),
    // The browser repeats a request on a broken connection, and the write then conflicts with itself.
    repeated: (route) => route.continue(),
    proxied: (route) => route.fulfill({ status: 504, body: "Gateway Timeout" }),
  };
  for (const [text, end] of Object.entries(endings)) {
    await edit(page, "lost", text);
    const route = await hold(page);
    await apply(route);
    await end(route);
    await page.locator(".editor").waitFor({ state: "hidden" });
    await untilEqual(() => page.textContent(".stored-value"), text);
  }

  await edit(page, "lost", "mine");
  const overtaken = await hold(page);
  await apply(overtaken);
  await write({ key: "lost", value: "theirs" });
  await overtaken.abort();
  await untilText(page, DETAILS, /theirs[^]*may or may not have been applied[^]*The key has changed/);
  assert.doesNotMatch(await page.innerText(DETAILS), /not saved/);
  await shot(page, "draft-unknown");
  // A conflict does not prove that the first attempt failed.
  const retried = await hold(page, "Overwrite");
  await untilText(page, DETAILS, /Saving…/);
  await write({ key: "lost", value: "newer" });
  await retried.continue();
  await untilText(page, DETAILS, /newer[^]*may or may not have been applied/);
  await answer(page, "Dismiss", "dismiss");
  assert.equal(await page.inputValue("textarea"), "mine");
  assert.doesNotMatch(await page.innerText(DETAILS), /unchanged/);
  await answer(page, "Dismiss", "accept");

  // The same value does not prove that a new TTL was applied.
  await edit(page, "lost", "newer");
  await page.fill("[name=ttl]", "1h");
  await (await hold(page)).abort();
  await untilText(page, DETAILS, /may or may not have been applied[^]*the key is unchanged on this agent/);
  await shot(page, "draft-unchanged");
  await answer(page, "Dismiss", "accept");

  await press(page, "Delete");
  const deletion = await hold(page, "Delete key");
  await page.click("nav >> text=Members");
  await untilText(page, DRAFTS, /deleting…\s+lost/);
  await apply(deletion);
  await deletion.abort();
  await untilText(page, DRAFTS, /^deleted\s+lost/);
});

test("a refusal is shown as one although the key has the same value, until the form is edited", async () => {
  const page = await browser.visit(url({ new: "1" }));
  for (const [stored, typed] of [["1h", ""], [undefined, "1h"], ["1h", "1h"], [undefined, ""]]) {
    await write({ key: "taken", value: "same", ttl: stored });
    for (const [field, text] of [["[name=key]", "taken"], ["textarea", "same"], ["[name=ttl]", typed]]) await page.fill(field, text);
    await press(page, "Save");
    await untilText(page, DETAILS, /The change was refused. This key already exists/);
    await page.fill("[name=key]", "free");
    await page.locator(`${DETAILS} >> text=already exists`).waitFor({ state: "hidden" });
  }
  const json = { code: "missing-scope", detail: "token t lacks the scope `write:kv:free`; it has read" };
  await (await hold(page)).fulfill({ status: 403, json });
  await untilText(page, DETAILS, /refused. token t lacks the scope write:kv:free; it/);
});

test("the other value of a conflict can be downloaded if it is too long to show", async () => {
  await write({ key: "long", value: "old" });
  const page = await browser.visit(url({}));
  await edit(page, "long", "mine");
  await write({ key: "long", value: "theirs ".repeat(4_000) });
  await untilText(page, DETAILS, /first 16,384 characters[^]*The key has changed/);
  await shot(page, "draft-long-conflict");
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download all of it")]);
  assert.equal(readFileSync(await download.path(), "utf8"), "theirs ".repeat(4_000));
});

test("a change of the encoding converts the value, or is refused", async () => {
  await write({ key: "coded", value: "a\0b" });
  const page = await browser.visit(url({ key: "coded" }));
  const choose = async (encoding) => {
    await page.selectOption("[name=encoding]", encoding);
    return [await page.inputValue("[name=encoding]"), await page.inputValue("textarea")];
  };
  const base64 = (bytes) => Buffer.from(bytes).toString("base64");
  await press(page, "Edit");
  assert.deepEqual(await choose("text"), ["base64", "YQBi"]);
  await untilText(page, DETAILS, /stays in Base64[^]*Save/);
  await shot(page, "draft-encoding");
  for (const text of [base64([0xff]), base64("a\r\nb\n")]) {
    await page.fill("textarea", text);
    assert.deepEqual(await choose("text"), ["base64", text]);
  }
  await page.fill("textarea", "?");
  await press(page, "Save");
  await untilText(page, DETAILS, /not valid Base64/);
  // It has no bytes to convert, so it was meant as text.
  assert.deepEqual(await choose("text"), ["text", "?"]);
  await choose("base64");

  await page.fill("textarea", base64("\ufeffé\r\nb"));
  assert.deepEqual(await choose("text"), ["crlf", "\ufeffé\nb"]);
  assert.deepEqual(await choose("base64"), ["base64", base64("\ufeffé\r\nb")]);
  await choose("crlf");
  await choose("text");
  assert.deepEqual(await choose("base64"), ["base64", base64("\ufeffé\nb")]);
  await save(page);
  assert.equal((await read("coded")).value, "\ufeffé\nb");
  assertNoErrors(page);
});

test("an agent that is cut off or catching up warns that an edit may overwrite a newer value", async () => {
  await write({ key: "motd", value: "old" });
  const peer = await start("b", "--join", json(here, "info", "--agent", "a").bound);
  command(here, "wait", "--ready", "--agent", "b");
  const page = await browser.visit(url({ key: "motd" }));
  await press(page, "Edit");
  await untilText(page, "#sync-state", /^synced[^]*2 replicas/);
  assert.doesNotMatch(await page.innerText(DETAILS), /may overwrite/);
  await peer.stop();
  await untilText(page, DETAILS, /out of contact with b. Your change may overwrite a newer value/);
  assert.equal(await page.innerText("#sync-state .says.suspect"), "cut off");
  await shot(page, "draft-cut-off");

  const replica = { ...(await (await fetch(`${server.page}/v1/database`)).json()), state: "catching-up", stale: "catching up" };
  await page.route("**/v1/database", (route) => route.fulfill({ json: replica }));
  command(here, "force-leave", "--dead", "--agent", "a");
  await untilText(page, DETAILS, /catching up. Your change may overwrite/);
});
