// The light or dark theme. It follows the system's setting until the user overrides it.

import { byId, say, set } from "./dom.js";
import { refreshInk } from "./ink.js";

const system = window.matchMedia("(prefers-color-scheme: dark)");

/** @param {() => void} onChange */
export function startTheme(onChange) {
  const button = byId("theme");
  const override = () => document.documentElement.dataset.theme;
  const isDark = () => (override() ? override() === "dark" : system.matches);
  const apply = () => {
    say(button, isDark() ? "☀" : "☾");
    set(button, "aria-label", isDark() ? "Light theme" : "Dark theme");
    set(button, "title", isDark() ? "Light theme" : "Dark theme");
    refreshInk();
    onChange();
  };
  const stored = localStorage.getItem("theme");
  if (stored) document.documentElement.dataset.theme = stored;
  button.addEventListener("click", () => {
    const next = isDark() ? "light" : "dark";
    document.documentElement.dataset.theme = next;
    localStorage.setItem("theme", next);
    apply();
  });
  system.addEventListener("change", apply);
  apply();
}
