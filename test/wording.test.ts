/**
 * Checks the rules of "How to write" in CONTRIBUTING.md that a pattern can check. Text in backticks is exempt, because
 * it may be a public, stored or wire name.
 */
import { expect, test } from "bun:test";
import { code, documents, proseOf, textOf } from "./tree.ts";

/** Patterns of words that the project does not use, each with the standard term. */
const retiredWords = {
  "stewards?": "leader",
  "charters?": "cohort record",
  "guardians?": "directory node",
  "keepers?": "supervisor",
  "entrances?": "ingress",
  "feeders?": "ingress controller",
  "errands?": "pending call",
  "bulletins?": "status update",
  "desks?": "controller",
  "episodes?": "incident",
  "last words": "crash output",
  "shipped programs?": "add-on",
  "stands? still": "stall",
  "mend(s|ed)?": "repair",
  anew: "again",
  cargo: "move set",
  dice: "RNG",
};

/** Returns a file's block comments and runs of line comments, each as one line without comment markers. */
function commentsOf(path: string): readonly string[] {
  const comments = textOf(path).match(/^ *\/\*\*[\s\S]*?\*\/|(?:^ *\/\/.*\n)+/gm) ?? [];
  return comments.map((comment) =>
    comment
      .replace(/\*\/$|^ *(\/\*\*|\*(?!\/)|\/\/)/gm, "")
      .replace(/\s+/g, " ")
      .trim(),
  );
}

const comments = code.flatMap((path) => commentsOf(path).map((text) => ({ path, text })));

test("comments and documents use no retired word", () => {
  const lines = documents.flatMap((path) =>
    proseOf(path)
      .split("\n")
      .map((text) => ({ path, text })),
  );
  const rules = Object.entries(retiredWords).map(
    ([word, term]) => [new RegExp(`\\b${word}\\b`, "i"), term] as const,
  );
  const breaches = [...comments, ...lines].flatMap(({ path, text }) => {
    const prose = text.replace(/`[^`]*`|\]\([^)]*\)/g, "");
    return rules
      .filter(([word]) => word.test(prose))
      .map(([, term]) => `${path}: write "${term}" in: ${text}`);
  });
  expect(breaches).toEqual([]);
});

test("no comment begins with a pronoun in place of its subject", () => {
  const breaches = comments
    .filter(({ text }) =>
      /^(What|Whatever|Who|Whoever|It|Its|Those|Of|Nobody|One (that|who|of them)) /.test(text),
    )
    .map(({ path, text }) => `${path}: ${text}`);
  expect(breaches).toEqual([]);
});
