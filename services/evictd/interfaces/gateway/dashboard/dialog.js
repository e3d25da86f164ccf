// Show one modal dialog at a time.

import { button } from "./components.js";
import { h, update } from "./dom.js";
import { setState, state } from "./store.js";

const element = document.getElementById("dialog");

/** Open a dialog, replacing any other. `build(now)` returns its content on every render. */
export function openDialog(title, build) {
  const dialog = { title, build };
  setState({ dialog });
  return dialog;
}

export function closeDialog() {
  setState({ dialog: null });
}

export function errorNotice(message) {
  return h("p", { class: "notice critical", role: "alert" }, message);
}

export function renderDialog(now) {
  const { dialog } = state;
  update(element, dialog && [
    h("header", {}, h("h2", { id: "dialog-title" }, dialog.title), button("Close", "closeDialog", "")),
    h("div", { class: "stack", "data-key": dialog.title }, dialog.build(now)),
  ]);
  if (dialog && !element.open) element.showModal();
  if (!dialog && element.open) element.close();
}

element.addEventListener("cancel", closeDialog);
