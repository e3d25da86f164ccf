// Sign in and out. The gateway exchanges the token for a session that all tabs share.

import { getCsrfToken, remove, request, setCsrfToken } from "./api.js";
import { button, note } from "./components.js";
import { closeDialog, errorNotice, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { connect, setState, state } from "./store.js";

/** The command that waits for the login in the dialog. */
let pending = null;

/** Return whether the gateway accepts writes to a node from a user who has the token. */
export function canWrite({ demo }) {
  return state.session.hasToken && (state.session.allowWrites || demo);
}

export function isSignedIn() {
  return state.session.signedIn && getCsrfToken() !== null;
}

export function sessionButton() {
  if (isSignedIn()) return button("Sign out", "signOut", "");
  return state.session.hasToken && button("Sign in", "askToSignIn", "");
}

/** Ask for the token in a dialog, and call `next` once it is accepted. */
export function askToSignIn(next) {
  setState({ signInError: "" });
  pending = { next, dialog: openDialog("Token required", () => h("form", { class: "stack" }, formFields())) };
}

export function signInPage() {
  return h("form", { class: "panel stack sign-in" }, h("h1", {}, "Token required"), formFields());
}

function formFields() {
  return [
    note("Enter the value of ", h("code", {}, "gateway.token"), ". This browser stays signed in for 30 days."),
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

export async function signIn(token) {
  try {
    const headers = { Authorization: `Bearer ${token}` };
    setCsrfToken((await request("session", null, { method: "POST", headers })).csrfToken);
  } catch (error) {
    const isWrong = error.code === "WrongToken";
    return setState({ signInError: isWrong ? "The token was not accepted." : error.message });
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
