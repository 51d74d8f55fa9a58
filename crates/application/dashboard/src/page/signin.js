// The dialog that asks for a token, and the button that forgets it.
//
// A session ends with a reload, whether by that button or by a revocation, so that the next user finds nothing of it.

import { byId, h, say, set } from "./dom.js";
import { setToken, watchNeed } from "./token.js";

/** @import {Access, Need} from "./token.js" */

const TIMEOUT_MS = 30_000;
const INSECURE = "The page sends no token over this unencrypted connection. Give the agent a certificate, and use https.";
const REVOKED = "The token has been revoked, or may no longer read. Any unsaved edits have been discarded.";

export class SignIn {
  /** It has no name, so that no submission of the form can put it into a URL. */
  #input = h("input", { id: "token", type: "password", required: true, autocomplete: "current-password", spellcheck: "false" });
  #problem = h("p", { class: "problem", role: "alert", hidden: true });
  #dialog = h("dialog", { id: "sign-in", class: "card sign-in", "aria-labelledby": "sign-in-title" });
  #title = h("h2", { id: "sign-in-title" });
  #hint = h("p", { class: "soft" });
  #cancel = h("button", { type: "button", click: () => this.#dialog.close() }, "Cancel");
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
      this.#title,
      this.#hint,
      h("div", { class: "row" }, field, h("button", { type: "submit" }, "Sign in"), this.#cancel),
      this.#problem,
    );
    this.#dialog.append(form);
    this.#dialog.addEventListener("close", () => {
      // Escape closes a dialog, but there is nothing to use behind that of a locked page.
      if (this.#isLocked) this.#dialog.showModal();
      else this.#input.value = "";
    });
    this.#signOut.addEventListener("click", () => location.reload());
    watchNeed((need) => (need === "revoked" ? endSession() : this.#open(need)));
    if (history.state === REVOKED) {
      history.replaceState(null, "");
      this.#open("optional");
      this.#report(REVOKED);
    }
  }

  /** @param {Need} need */
  #open(need) {
    this.#isLocked = this.#cancel.hidden = need === "required";
    const scope = this.#isLocked ? "read" : "write:kv to edit keys";
    say(this.#title, this.#isLocked ? "This agent requires a token" : "Sign in with a token");
    say(this.#hint, `Paste a token that has the scope ${scope}. The page keeps it until you close or reload it.`);
    if (this.#dialog.open) return;
    this.#input.disabled = !isSecureContext;
    this.#report(isSecureContext ? "" : INSECURE);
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
    // The user has cancelled in the meantime.
    if (!this.#dialog.open) return;
    // A locked page goes on without a token if the agent no longer requires one.
    if (!access.token && !this.#isLocked) return this.#report("This agent does not use tokens.");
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

function endSession() {
  document.body.hidden = true;
  // The state of a history entry survives the reload.
  history.replaceState(REVOKED, "");
  location.reload();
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
  const lack = `The dashboard needs the full scope read, but token ${access.token} has only ${access.scopes?.join(", ")}.`;
  return access.token ? lack : "The agent does not accept this token.";
}
