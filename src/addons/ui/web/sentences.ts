/** The small letters and bare ends of the command line, as sentences of the page. */
import type { Problem } from "../../../model/problem.ts";
import { harmless } from "../../../model/unseen.ts";

/** For words that begin with no name. A command keeps its small letter. */
export function capital(words: string): string {
  return /^(?!muster )[a-z]+[ :,]/.test(words) ? words.charAt(0).toUpperCase() + words.slice(1) : words;
}

export function sentence(words: string): string {
  return ended(capital(harmless(words)));
}

function ended(words: string): string {
  return /[.!?]$/.test(words) ? words : `${words}.`;
}

/** A message may begin with the name of a person, a machine or a deployment, and most names look like words. */
const surelyNoName = /^(a|an|the|this|that|there|it|its|no|not|nobody|nothing|none|too|only|cannot) /;

export function problemWords({ message, next }: Problem): string {
  const what = surelyNoName.test(message) ? sentence(message) : ended(harmless(message));
  return next === undefined ? what : `${what} ${sentence(next)}`;
}
