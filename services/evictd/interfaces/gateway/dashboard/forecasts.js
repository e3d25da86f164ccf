// Show what a node's present growth will lead to. The gateway supplies the text and the actions.

import { actionButton } from "./commands.js";
import { cappedList, note } from "./components.js";
import { h } from "./dom.js";
import { qualifiedName } from "./format.js";

const VISIBLE_FORECASTS = 2;

export function findForecast({ status }, name, isWanted = () => true) {
  return status.forecasts.find(({ forecast }) => qualifiedName(forecast.pod) === name && isWanted(forecast.signal));
}

export function forecastBanner(detail) {
  const { forecasts } = detail.status;
  return forecasts.length > 0 && h("section", { class: "forecasts warning", "aria-label": "Forecast", "data-key": "Forecast" },
    cappedList("forecast", forecasts, VISIBLE_FORECASTS, (part) =>
      h("div", { class: "stack" }, part.map((entry) => forecastEntry(entry, detail))),
    ),
  );
}

function forecastEntry({ forecast: { pod, signal }, summary, detail: reasons }, detail) {
  const offer = detail.forecastActions.find((entry) => entry.pod.uid === pod.uid && entry.signal === signal);
  return h("div", { class: "forecast", "data-key": `${pod.uid} ${signal}` },
    h("div", {}, h("p", { class: "headline" }, summary), note(reasons), offer?.restartRefusal && note(offer.restartRefusal)),
    offer?.actions?.length > 0 && h("div", { class: "row commands" }, offer.actions.map((action) => actionButton(action, qualifiedName(pod)))),
  );
}
