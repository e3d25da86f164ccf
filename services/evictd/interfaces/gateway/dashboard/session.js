// Sign in and out. The gateway exchanges the token, or the code of a sign-in link, for a session that all tabs share.

import { getCsrfToken, remove, request, setCsrfToken } from "./api.js";
import { button, note } from "./components.js";
import { closeDialog, errorNotice, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { connect, setState, state } from "./store.js";

/** The command that waits for the login in the dialog. */
let pending = null;

/** Return whether the gateway accepts writes to a node from a user who has the token. */
export function canWrite({ demo }) {
  return state.session.allowWrites || Boolean(demo);
}

export function isSignedIn() {
  return state.session.signedIn && getCsrfToken() !== null;
}

export function sessionButton() {
  if (isSignedIn()) return button("Sign out", "signOut", "");
  return state.connection !== "unauthorized" && button("Sign in", "askToSignIn", "");
}

/** Ask for the token in a dialog, and call `next` once it is accepted. */
export function askToSignIn(next) {
  setState({ signInError: "" });
  pending = { next, dialog: openDialog("Sign in", () => h("form", { class: "stack" }, formFields())) };
}

export function signInPage() {
  return h("form", { class: "panel stack sign-in" }, h("h1", {}, "Sign in"), formFields());
}

function formFields() {
  return [
    note(
      "On the host, run `evictd sign-in`, or under Compose `docker compose run --rm cli sign-in`, and open the link that it prints. ",
      "Or enter the token. This browser stays signed in for 30 days.",
    ),
    state.signInError !== "" && errorNotice(state.signInError),
    h("input", {
      name: "token",
      type: "password",
      "aria-label": "Token",
      autocomplete: "current-password",
      pattern: "[ -~]+",
      title: "Printable ASCII characters",
      required: "",
      autofocus: "",
    }),
    h("button", { type: "submit" }, "Sign in"),
  ];
}

/** Sign in if the address has a code, and remove that from the history. */
export async function followSignInLink() {
  const route = new URLSearchParams(location.hash.slice(1));
  const code = route.get("code");
  if (code === null) return;
  route.delete("code");
  history.replaceState(null, "", `#${route}`);
  await signIn(code, "The link has expired or was already used. Ask for a new one.");
}

export async function signIn(token, refusal = "The token was not accepted.") {
  try {
    const headers = { Authorization: `Bearer ${token}` };
    setCsrfToken((await request("session", null, { method: "POST", headers })).csrfToken);
  } catch (error) {
    const isWrong = error.code === "WrongToken";
    return setState({ signInError: isWrong ? refusal : error.message });
  }
  try {
    setState({ session: await request("session"), signInError: "" });
  } catch (error) {
    if (error.status !== 401) return setState({ signInError: error.message });
  }
  if (!isSignedIn()) return setState({ signInError: "The token is right, but the browser or a proxy dropped the session cookie." });
  const next = pending?.dialog === state.dialog ? pending.next : null;
  closeDialog();
  connect();
  next?.();
}

export async function signOut() {
  try {
    await remove("session");
  } catch (error) {
    if (error.status !== 401) return openDialog("Sign out", () => errorNotice(error.message));
  }
  setCsrfToken(null);
  setState({ session: { ...state.session, signedIn: false } });
  connect();
}
