// The configuration of .ci/eslint. Paths are relative to the root of the repository.

import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import js from "@eslint/js";
import { includeIgnoreFile } from "eslint/config";

// These files are older than the lint. Add no file here.
const NOT_LINTED = [
  "snapkit/emulator/web_ui.js",
  "snapkit/jupyter/static/clock.js",
  "snapkit/jupyter/static/events.js",
  "snapkit/jupyter/static/front.js",
  "snapkit/jupyter/labextensions/snapkit/viewer.js",
  "snapkit/jupyter/static/live.js",
  "snapkit/jupyter/static/tree.js",
];

// Add a name when a script needs it. With all of a browser's names, an undeclared `status` or `name` would pass.
const BROWSER = [
  "clearTimeout",
  "console",
  "document",
  "Event",
  "getComputedStyle",
  "getSelection",
  "requestAnimationFrame",
  "ResizeObserver",
  "sessionStorage",
  "setTimeout",
  "window",
];

// Return the other files of a widget's script, as `_read()` in snapkit/jupyter/widgets.py selects them.
function otherParts(file) {
  const { dir, base, name } = path.parse(file);
  const [widget] = name.split("_");
  const isPart = (each) => each === "front.js" || each === `${widget}.js` || each.startsWith(`${widget}_`);
  const names = readdirSync(dir).filter((each) => each.endsWith(".js") && each !== base && isPart(each));
  return names.map((each) => readFileSync(path.join(dir, each), "utf8"));
}

// The parts of a widget run as one script. So each is linted with the others behind it, and gets its own findings.
const widgetScript = {
  preprocess: (text, file) => [[text, ...otherParts(file)].join("\n")],
  postprocess([findings], file) {
    const lastLine = readFileSync(file, "utf8").split("\n").length;
    const [first] = findings;
    if (first?.fatal && first.line > lastLine) {
      return [{ ...first, line: 1, column: 1, message: `In another part of this widget: ${first.message}` }];
    }
    return findings.filter((finding) => finding.line <= lastLine);
  },
};

export default [
  includeIgnoreFile(path.resolve(".gitignore")),
  { ignores: NOT_LINTED },
  js.configs.recommended,
  {
    languageOptions: { globals: Object.fromEntries(BROWSER.map((name) => [name, "readonly"])) },
    rules: { "max-lines-per-function": ["error", 50] },
  },
  { files: ["snapkit/jupyter/static/*.js"], processor: widgetScript },
];
