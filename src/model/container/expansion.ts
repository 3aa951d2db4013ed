/** Expansion of `$(NAME)` in the variables and arguments of a container with `expand: true`. */

/** Linux allows 128 KiB for one argument, or for one variable with its name (MAX_ARG_STRLEN). */
export const variableBytesMax = 127 * 1024;
/** Limit on all values that are inserted for one container or probe. Linux usually allows 2 MiB (ARG_MAX). */
const expandedBytesMax = 1024 * 1024;

export interface ExpansionValue {
  readonly text: string;
  readonly isSecret: boolean;
}

export class ExpansionError extends Error {
  override readonly name = "ExpansionError";
}

/** Returns a text that expands to `text`. */
export function escapeReferences(text: string): string {
  return text.replaceAll("$", () => "$$");
}

/**
 * Returns a function that expands a text in one pass. `$$` gives `$`, and an unknown reference is unchanged.
 * The function throws ExpansionError beyond the limits, and `subject` names the text in that error.
 */
export function expander(
  lookUp: (name: string) => ExpansionValue | undefined,
): (text: string, subject: string) => ExpansionValue {
  const values = new Map<string, ExpansionValue | undefined>();
  let insertedBytes = 0;
  return (source, subject) => {
    let isSecret = false;
    const replace = (match: string, name: string | undefined): string => {
      if (name === undefined) return "$";
      if (!values.has(name)) values.set(name, lookUp(name));
      const value = values.get(name);
      if (value === undefined) return match;
      insertedBytes += Buffer.byteLength(value.text);
      if (insertedBytes > expandedBytesMax)
        throw tooLarge("the container's references expand", expandedBytesMax);
      isSecret ||= value.isSecret;
      return value.text;
    };
    // No reference ends after the last parenthesis, and searching there would take quadratic time.
    const end = source.lastIndexOf(")") + 1;
    const text =
      source.slice(0, end).replaceAll(/\$\$|\$\(([^)]*)\)/g, replace) +
      source.slice(end).replaceAll("$$", "$");
    if (Buffer.byteLength(text) > variableBytesMax) throw tooLarge(`${subject} expands`, variableBytesMax);
    return { text, isSecret };
  };
}

function tooLarge(what: string, bytesMax: number): ExpansionError {
  return new ExpansionError(`${what} to more than ${bytesMax / 1024} KiB: pass large values in files`);
}
