// ESLint's recommended rules for the board's page and for the judge's guard of Node programs.
// Run these from the root of the repository:
//
//   npm install --prefix .ci/eslint --no-package-lock --ignore-scripts --no-audit --no-fund
//   .ci/eslint/node_modules/.bin/eslint --config .ci/eslint/eslint.config.js tools/board/page \
//     tools/judge/hand_in/_connection_guard.cjs

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  {files: ["**/*.js"], languageOptions: {globals: globals.browser}},
  {files: ["**/*.cjs"], languageOptions: {globals: globals.node}},
];
