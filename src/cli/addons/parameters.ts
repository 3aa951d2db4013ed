/** Parsing and validation of the `KEY=VALUE` arguments of `muster add`. */
import type { Parameter, Addon, Values } from "../../addons/addon.ts";
import { readAtMost } from "../../client/bounded-input.ts";
import { nearest } from "../../manifest/validation/nearest.ts";
import { onlyLineOf } from "../configs/read-content.ts";
import type { Console } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { readSetting } from "../terminal/input.ts";
import { formatTable } from "../terminal/table.ts";
import { displayName } from "./add-on-names.ts";
import { parseKeyValue } from "./launch-command.ts";

const valueBytesMax = 64 * 1024;

export const helpHintOf = ({ name }: Addon): string =>
  `muster add ${displayName(name)} --help lists its parameters`;

/**
 * Returns the validated parameters. An empty value unsets a parameter. Throws a CommandFailure whose message
 * never contains a value.
 */
export async function readParameters(
  program: Addon,
  args: readonly string[],
  console: Console,
): Promise<Values> {
  const pairs = args.map((word, at) => {
    const [name, text] = parseKeyValue(word) ?? [];
    if (name === undefined || text === undefined || !/^[\w-]{1,64}$/.test(name))
      throw usageFailure(
        `argument ${at + 1} after ${displayName(program.name)} is not KEY=VALUE`,
        helpHintOf(program),
      );
    return { parameter: parameterOf(program, name), text };
  });
  const duplicate = pairs.find(
    (one, at) => pairs.findIndex((other) => other.parameter === one.parameter) < at,
  );
  if (duplicate !== undefined)
    throw usageFailure(`the parameter ${duplicate.parameter.name} is given twice`, "give it once");
  if (pairs.filter(({ text }) => text === "-").length > 1)
    throw usageFailure("standard input can be read only once", "give the other values as KEY=@FILE");
  const values: Record<string, string> = {};
  for (const { parameter, text } of pairs) {
    const value = await valueOf(parameter, text, console);
    const validationError = value === "" ? undefined : validationErrorOf(parameter, value);
    if (validationError !== undefined)
      throw usageFailure(`${parameter.name}: ${validationError}`, helpHintOf(program));
    const parsed = value === "" ? undefined : parameter.parse?.(value);
    if (parsed?.ok === false) throw usageFailure(`${parameter.name}: ${parsed.error}`, helpHintOf(program));
    values[parameter.name] = parsed?.value ?? value;
  }
  return values;
}

function parameterOf(program: Addon, name: string): Parameter {
  const found = program.parameters.find((one) => one.name === name);
  if (found !== undefined) return found;
  const suggestion = nearest(
    name,
    program.parameters.map((one) => one.name),
  );
  const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
  throw usageFailure(`${displayName(program.name)} has no parameter ${name}${hint}`, helpHintOf(program));
}

function validationErrorOf({ fault: validationError }: Parameter, value: string): string | undefined {
  if (Buffer.byteLength(value) > valueBytesMax) return "the value is longer than 64 KiB";
  return value.includes("\0") ? "expected text, but the value contains a NUL byte" : validationError?.(value);
}

async function valueOf({ name }: Parameter, text: string, console: Console): Promise<string> {
  if (text.startsWith("@@")) return text.slice(1);
  if (text !== "-" && !text.startsWith("@")) return text;
  const next = `${name}=@FILE reads a file; write @@ for a value that begins with @`;
  const bytes =
    text === "-"
      ? await readAtMost(console.input(), valueBytesMax, console.interrupted)
      : await readSetting(text.slice(1), { what: `the file of ${name}`, next }, console.interrupted);
  if (bytes === undefined) throw usageFailure(`${name}: the value is longer than 64 KiB`);
  const all = decodeUtf8(bytes)?.replaceAll(/\r\n?/g, "\n");
  if (all === undefined) throw usageFailure(`the value of the parameter ${name} is not UTF-8 text`);
  const line = onlyLineOf(all);
  const value = line?.trim() ?? all.replace(/\n$/, "");
  if (line !== undefined && line !== value)
    await console.writeError(
      `note: ${name}: leading and trailing white space was removed; use ${name}=VALUE to keep it\n`,
    );
  // Reject empty input: it often means that an earlier command in the pipeline failed, and an empty value
  // would unset the parameter, such as a password.
  if (value === "")
    throw usageFailure(
      `${name}: ${text === "-" ? "standard input" : "the file"} is empty`,
      `to unset the parameter, pass ${name}= with no value`,
    );
  return value;
}

/** Decodes UTF-8 and drops a byte order mark. Returns undefined for invalid UTF-8. */
function decodeUtf8(bytes: Uint8Array): string | undefined {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

export function parametersHelp({ name, summary, namespace, parameters }: Addon): string {
  const rows = parameters.map((one) => {
    const notes = [
      ...(one.required ? ["required"] : []),
      ...(one.secret ? ["secret"] : []),
      ...(one.default === undefined ? [] : [`default: ${one.default}`]),
    ];
    return [one.name, notes.length === 0 ? one.help : `${one.help} (${notes.join("; ")})`];
  });
  return `\n${displayName(name)}: ${summary}\nRuns as the deployment ${namespace}/${name}, unless you pass -n or --name.\n\n${formatTable(["PARAMETER", "MEANING"], rows)}`;
}
