// Show what a node's present growth will lead to. The gateway supplies the text.

import { workloadButtons } from "./commands.js";
import { note } from "./components.js";
import { h } from "./dom.js";
import { qualifiedName } from "./format.js";

export function findForecast({ status }, name, isWanted = () => true) {
  return status.forecasts.find(({ forecast }) => qualifiedName(forecast.pod) === name && isWanted(forecast.signal));
}

export function forecastBanner(detail, canWrite) {
  const { forecasts } = detail.status;
  return forecasts.length > 0 && h("section", { class: "forecasts warning", "aria-label": "Forecast", "data-key": "Forecast" },
    forecasts.map(({ forecast: { pod, signal }, summary, detail: reasons }) => {
      const isWorkload = detail.ranking.items.some((row) => row.pod.uid === pod.uid);
      return h("div", { class: "forecast", "data-key": `${pod.uid} ${signal}` },
        h("div", {}, h("p", { class: "headline" }, summary), note(reasons)),
        canWrite && isWorkload && workloadButtons(qualifiedName(pod), detail),
      );
    }),
  );
}
