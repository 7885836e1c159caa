// ESLint's recommended rules for the board's page. Run these from the root of the repository:
//
//   npm install --prefix .ci/eslint --no-package-lock --ignore-scripts --no-audit --no-fund
//   .ci/eslint/node_modules/.bin/eslint --config .ci/eslint/eslint.config.js tools/board/page

import js from "@eslint/js";
import globals from "globals";

export default [js.configs.recommended, {languageOptions: {globals: globals.browser}}];
