/** Shortens texts that quote an error which the page has shown already. */

/** A shorter error costs no more space than a reference to it. */
const errorLengthMin = 30;

/** The end of a text that names a replica or counts repetitions, and so is no part of the error. */
const suffix = /(?: \((?:replica [^()]*|\d+ times)\)|, \d+ times)?$/;

/** Replaces the longest end of `text` that follows a colon, and that one of the `shown` texts contains. */
export function withoutRepeatedError(text: string, shown: readonly string[]): string {
  const end = text.search(suffix);
  for (const { index } of text.matchAll(/: /g)) {
    const error = text.slice(index + 2, end);
    if (error.length >= errorLengthMin && shown.some((one) => one.includes(error)))
      return `${text.slice(0, index)} (see the error above)${text.slice(end)}`;
  }
  return text;
}

export function withoutRepeatedErrors<One extends { readonly what: string }>(
  problems: readonly One[],
): readonly One[] {
  const texts = problems.map(({ what }) => what);
  return problems.map((one, at) => ({ ...one, what: withoutRepeatedError(one.what, texts.slice(0, at)) }));
}
