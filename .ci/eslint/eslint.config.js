// ESLint's recommended rules for the board's page. Run these from the root of the repository:
//
//   npm install --prefix .ci/eslint --no-package-lock --ignore-scripts --no-audit --no-fund
//   .ci/eslint/node_modules/.bin/eslint --config .ci/eslint/eslint.config.js tools/board/page
//
// The page's files are classic scripts that share one global scope. So each file may use the
// top-level names of the other scripts that index.html loads, and any other name is undefined.

import {readFileSync} from "node:fs";

import js from "@eslint/js";
import {parse} from "espree";
import globals from "globals";

const PAGE = "tools/board/page";

function read(file) {
  return readFileSync(new URL(`../../${PAGE}/${file}`, import.meta.url), "utf8");
}

// Return the top-level declarations of a script as ESLint globals.
function declaredIn(script) {
  const declared = {};
  for (const node of parse(read(script), {ecmaVersion: "latest"}).body) {
    for (const {id} of node.declarations ?? [node]) {
      if (id?.name) {
        declared[id.name] = node.kind === "let" ? "writable" : "readonly";
      }
    }
  }
  return declared;
}

const scripts = [...read("index.html").matchAll(/<script src="([^"]+)">/g)].map(([, name]) => name);
const declarations = new Map(scripts.map((script) => [script, declaredIn(script)]));

export default [
  js.configs.recommended,
  {languageOptions: {sourceType: "script", globals: globals.browser}},
  ...scripts.map((script) => {
    const others = scripts.filter((other) => other !== script);
    return {
      files: [`${PAGE}/${script}`],
      languageOptions: {
        globals: Object.assign({}, ...others.map((other) => declarations.get(other))),
      },
    };
  }),
];
