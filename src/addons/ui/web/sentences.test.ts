import { expect, test } from "bun:test";
import { formatProblemSentences, withNotes } from "./sentences.ts";

test("a message that begins with a name is not capitalized", () => {
  const reported = (message: string) =>
    formatProblemSentences({ code: "forbidden", message, next: "ask root" });
  expect(reported("ann has no access")).toBe("ann has no access. Ask root.");
  expect(reported("web: no replica runs")).toBe("web: no replica runs. Ask root.");
  expect(reported("the-shop is gone")).toBe("the-shop is gone. Ask root.");
  expect(reported("this link has been used")).toBe("This link has been used. Ask root.");
});

test("each note of a change is a sentence", () => {
  expect(withNotes("Restarting web.", ["", "two nodes: losing n1 stops changes", "web is paused"])).toBe(
    "Restarting web. Two nodes: losing n1 stops changes. web is paused.",
  );
});
