import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(new URL("../../../../bin/lint/", import.meta.url));
const globals = require("globals");

// The page's scripts share one scope. Each may use what the others declare, and what only the others use is not unused.
const directory = new URL("page/", import.meta.url);
const sources = new Map(readdirSync(directory).filter((name) => name.endsWith(".js")).map((name) => [name, readFileSync(new URL(name, directory), "utf8")]));
const declared = (source) => [...source.matchAll(/^(?:async )?(?:function\*?|class|const|let) (\w+)/gm)].map((match) => match[1]);
const scripts = [...sources].map(([name, source]) => {
  const others = [...sources.values()].filter((other) => other !== source).join("\n");
  const shared = declared(source).filter((identifier) => new RegExp(`\\b${identifier}\\b`).test(others));
  return {
    files: [`**/page/${name}`],
    languageOptions: { sourceType: "script", globals: { ...globals.browser, ...Object.fromEntries(declared(others).map((id) => [id, "readonly"])) } },
    rules: { "no-unused-vars": ["error", { varsIgnorePattern: `^(${shared.join("|")})$` }] },
  };
});

export default [
  require("@eslint/js").configs.recommended,
  {
    rules: {
      "eqeqeq": "error",
      "max-lines": ["error", 800],
      "max-lines-per-function": ["error", 69],
      // Text from events must never be parsed as markup.
      "no-restricted-properties": ["error", ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({ property }))],
    },
  },
  { files: ["**/*.mjs"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  ...scripts,
];
