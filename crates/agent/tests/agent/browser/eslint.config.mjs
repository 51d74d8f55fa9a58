// The lints of the pages' scripts and of their tests. This file is copied beside the npm packages that it imports.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { languageOptions: { globals: globals.browser }, rules: { "no-unused-vars": ["error", { argsIgnorePattern: "^_" }] } },
  // Tests run in Node, and send functions to the page, where `axe` is defined once it has been loaded.
  { files: ["**/*.mjs"], languageOptions: { globals: { ...globals.node, axe: "readonly" } } },
];
