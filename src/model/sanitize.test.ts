import { expect, test } from "bun:test";
import { sanitize } from "./sanitize.ts";

test.each([
  ["markup is kept as text", "<b>&amp;</b>", "<b>&amp;</b>"],
  ["color codes are removed", "\u001b[1;31mFATAL\u001b[0m!", "FATAL!"],
  [
    "other escape sequences lose their escape character",
    "a\u001b[2J\u009b1m\u001b]0;t\u0007",
    "a [2J 1m ]0;t ",
  ],
  ["line breaks and tabs become spaces", "a\r\nb\tc\u2028d", "a  b c d"],
  ["bidirectional overrides are removed", "\u202egnp.exe\u2066", "gnp.exe"],
  ["a lone surrogate is replaced", "\ud83d", "\ufffd"],
  ["other scripts and joiners are kept", "größe 日本 👩‍💻", "größe 日本 👩‍💻"],
  [
    "right-to-left words keep their order and do not move the following number",
    "שלום, 2 עולם 3/4",
    "\u200eשלום, 2 עולם\u200e 3/4",
  ],
  ["each right-to-left run gets its own direction marks", "خطأ in ملف", "\u200eخطأ\u200e in \u200eملف\u200e"],
])("%s", (_what, text, shown) => {
  expect([sanitize(text), sanitize(shown)]).toEqual([shown, shown]);
});
