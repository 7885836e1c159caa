// What is as the person left it: light or dark, whether the page asks before something breaks, whether
// the buttons show their keys, and whether the keys act.

import {byId} from "./dom.js";

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const chosenNow = new Map(); // for a browser that remembers nothing, as some do for a file

function isOn(name, otherwise) {
  let value = chosenNow.get(name);
  try {
    value ??= localStorage.getItem(name);
  } catch {
    // It is as before the next time.
  }
  return value ? value === "on" : otherwise;
}

function toggle(name, otherwise) {
  const value = isOn(name, otherwise) ? "off" : "on";
  chosenNow.set(name, value);
  try {
    localStorage.setItem(name, value);
  } catch {
    // Only for now, then.
  }
  showSwitches();
}

export function asksBefore() {
  return isOn("asks", true);
}

export function hasKeys() {
  return isOn("keys", true);
}

function showSwitches() {
  const isDark = isOn("dark", prefersDark.matches);
  document.documentElement.classList.toggle("dark", isDark);
  byId("dark").setAttribute("aria-pressed", String(isDark));
  byId("asks")?.setAttribute("aria-pressed", String(asksBefore()));
  const showsKeys = isOn("badges", false);
  document.body.classList.toggle("shows-keys", showsKeys && hasKeys());
  byId("keys").setAttribute("aria-pressed", String(showsKeys));
  byId("keys-off").hidden = !showsKeys && hasKeys();
  byId("keys-off").setAttribute("aria-pressed", String(!hasKeys()));
}

byId("dark").addEventListener("click", () => toggle("dark", prefersDark.matches));
byId("asks")?.addEventListener("click", () => toggle("asks", true));
byId("keys").addEventListener("click", () => toggle("badges", false));
byId("keys-off").addEventListener("click", () => toggle("keys", true));
prefersDark.addEventListener("change", showSwitches);
showSwitches();
