/** Turns CLI messages, which have no capital letter or full stop, into sentences for the page. */
import type { Problem } from "../../../model/problems/problem.ts";
import { sanitize } from "../../../model/sanitize.ts";

/** Capitalizes text that does not begin with a name. A `muster` command stays in lower case. */
export function capitalize(text: string): string {
  return /^(?!muster )[a-z]+[ :,]/.test(text) ? text.charAt(0).toUpperCase() + text.slice(1) : text;
}

export function sentence(text: string): string {
  return withFullStop(capitalize(sanitize(text)));
}

function withFullStop(text: string): string {
  return /[.!?]$/.test(text) ? text : `${text}.`;
}

/**
 * First words that are safe to capitalize. Any other first word may be the name of a user, node or
 * deployment, whose case must not change.
 */
const commonFirstWord = /^(a|an|the|this|that|there|it|its|no|not|nobody|nothing|none|too|two|only|cannot) /;

function messageSentence(message: string): string {
  return commonFirstWord.test(message) ? sentence(message) : withFullStop(sanitize(message));
}

/** Appends the API's notes to the result of a change. */
export function withNotes(result: string, notes: readonly string[]): string {
  return [result, ...notes.filter((note) => note !== "").map(messageSentence)].join(" ");
}

export function formatProblemSentences({ message, next }: Problem): string {
  const what = messageSentence(message);
  return next === undefined ? what : `${what} ${sentence(next)}`;
}
