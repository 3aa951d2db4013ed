/** A preload for `bun test` that undoes the fix of the regression whose `bug` contains the text in `BUG`. */
import { assert } from "../../src/model/assert.ts";
import { applyPatches } from "./patch.ts";
import { regressions } from "./rows.ts";

const text = process.env["BUG"] ?? "";
const matches = regressions.filter(({ bug }) => bug.includes(text));
assert(matches.length === 1, `BUG must match one regression, but "${text}" matches ${matches.length}`);
await applyPatches(matches.flatMap(({ patches }) => patches));
