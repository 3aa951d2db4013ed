import { expect, test } from "bun:test";
import { sanitize } from "./sanitize.ts";

test.each([
  ["markup is text", "<b>&amp;</b>", "<b>&amp;</b>"],
  ["colours go", "\u001b[1;31mFATAL\u001b[0m!", "FATAL!"],
  ["other sequences lose their escape", "a\u001b[2J\u009b1m\u001b]0;t\u0007", "a [2J 1m ]0;t "],
  ["it is one line", "a\r\nb\tc\u2028d", "a  b c d"],
  ["overrides go", "\u202egnp.exe\u2066", "gnp.exe"],
  ["half a character is replaced", "\ud83d", "\ufffd"],
  ["other scripts and joiners stay", "größe 日本 👩‍💻", "größe 日本 👩‍💻"],
  [
    "right-to-left words keep their order, and leave the number behind them",
    "שלום, 2 עולם 3/4",
    "\u200eשלום, 2 עולם\u200e 3/4",
  ],
  ["each run has its own marks", "خطأ in ملف", "\u200eخطأ\u200e in \u200eملف\u200e"],
])("%s", (_what, text, shown) => {
  expect([sanitize(text), sanitize(shown)]).toEqual([shown, shown]);
});
