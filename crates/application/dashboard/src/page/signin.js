// The dialog that asks for a token, and the button that forgets it.

import { byId, h, say, set } from "./dom.js";
import { setToken, watchLock } from "./token.js";

/** @import {Access} from "./token.js" */

const TIMEOUT_MS = 30_000;
const INSECURE = "The page sends no token over this unencrypted connection. Give the agent a certificate, and use https.";

export class SignIn {
  /** It has no name, so that no submission of the form can put it into a URL. */
  #input = h("input", { id: "token", type: "password", required: true, autocomplete: "current-password", spellcheck: "false" });
  #problem = h("p", { class: "problem", role: "alert", hidden: true });
  #dialog = h("dialog", { id: "sign-in", class: "card sign-in", "aria-labelledby": "sign-in-title" });
  #signOut = byId("sign-out");
  #isLocked = false;
  #onSignIn;

  /** @param {() => void} onSignIn */
  constructor(onSignIn) {
    this.#onSignIn = onSignIn;
    const field = h("label", { class: "field" }, "Token", this.#input);
    const form = h(
      "form",
      { submit: (/** @type {Event} */ event) => this.#submit(event) },
      h("h2", { id: "sign-in-title" }, "This agent requires a token"),
      h("p", { class: "soft" }, "Paste a token that has the scope read. The page keeps it until you close or reload it."),
      h("div", { class: "row" }, field, h("button", { type: "submit" }, "Sign in")),
      this.#problem,
    );
    this.#dialog.append(form);
    // Escape closes a dialog, but there is nothing to use behind this one.
    this.#dialog.addEventListener("close", () => this.#isLocked && this.#dialog.showModal());
    this.#signOut.addEventListener("click", () => location.reload());
    watchLock((reason) => this.#open(reason));
  }

  /** @param {string} reason */
  #open(reason) {
    this.#isLocked = this.#signOut.hidden = true;
    this.#input.disabled = !isSecureContext;
    this.#report(isSecureContext ? reason : INSECURE);
    document.body.append(this.#dialog);
    this.#dialog.showModal();
  }

  /** @param {string} problem */
  #report(problem) {
    this.#problem.hidden = problem === "";
    say(this.#problem, problem);
  }

  /** @param {Event} event */
  async #submit(event) {
    event.preventDefault();
    if (!isSecureContext) return;
    const secret = this.#input.value.trim();
    const access = await check(secret);
    if (typeof access === "string") return this.#report(access);
    setToken(secret);
    this.#input.value = "";
    this.#isLocked = false;
    this.#dialog.close();
    this.#signOut.hidden = !access.token;
    say(this.#signOut, `Sign out ${access.token ?? ""}`);
    set(this.#signOut, "title", `Scopes: ${access.scopes?.join(", ")}`);
    this.#onSignIn();
  }
}

/**
 * Asks the agent what a token may do.
 * @param {string} secret
 * @returns {Promise<Access | string>} The reason, if the page cannot use the token.
 */
async function check(secret) {
  if (!/^[!-~]+$/.test(secret)) return "A token is one word of ASCII characters.";
  const options = { headers: { authorization: `Bearer ${secret}` }, signal: AbortSignal.timeout(TIMEOUT_MS) };
  /** @type {Access | null} */
  const access = await fetch("/v1/access", options)
    .then((response) => (response.ok ? response.json() : null))
    .catch(() => null);
  if (!access) return "The agent is not responding.";
  // This also holds if the agent no longer requires a token.
  if (access.scopes?.some((scope) => ["read", "admin"].includes(scope))) return access;
  return access.token ? `Token ${access.token} lacks the scope read.` : "The agent does not accept this token.";
}
