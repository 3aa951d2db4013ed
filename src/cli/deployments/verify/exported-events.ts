/** The reader of exported events: JSON lines, pretty-printed objects or arrays, and the output of `nats sub`. */
import * as v from "valibot";
import { readText } from "../../../manifest/yaml/decoding.ts";
import type { ExportedEvent } from "../../../model/history/verify-export.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";

const eventSchema = v.object({
  deployment: v.pipe(v.string(), v.maxLength(256)),
  index: v.optional(v.number(), 0),
  epoch: v.number(),
  atMs: v.number(),
  kind: v.string(),
  actor: v.string(),
  by: v.exactOptional(v.string()),
  node: v.exactOptional(v.string()),
  replica: v.exactOptional(v.number()),
  promise: v.exactOptional(v.string()),
  cause: v.string(),
  heardMs: v.exactOptional(v.number()),
  number: v.exactOptional(v.number()),
  previousHash: v.exactOptional(v.string()),
  hash: v.exactOptional(v.string()),
});

/** Records that exports mix with a history: machine events, and the markers of the NATS add-on. */
const otherSchema = v.union([
  v.object({ nodeName: v.string(), kind: v.string(), deployment: v.exactOptional(v.never()) }),
  v.object({ kind: v.picklist(["gone", "missed"]), cause: v.exactOptional(v.never()) }),
]);

/** The lines that `nats sub` prints around messages, the punctuation of arrays, and spaces, including a BOM. */
const separator = /\[#\d+\] .*|Nats-[\w-]+: .*|\d\d:\d\d:\d\d Subscribing .*|\s+|[,[\]]/y;

/** Returns the events of deployments, or the first error with its line. */
export function readExport(bytes: Uint8Array): Outcome<readonly ExportedEvent[], string> {
  const { text } = readText(bytes);
  const events: ExportedEvent[] = [];
  for (let at = 0, line = 1; at < text.length;) {
    separator.lastIndex = at;
    const isSeparator = separator.test(text);
    const end = isSeparator ? separator.lastIndex : objectEnd(text, at);
    if (!isSeparator) {
      const value = parseJson(text.slice(at, end));
      if (value === undefined) return refused(`line ${line} does not start a complete JSON object`);
      const event = v.safeParse(eventSchema, value);
      if (event.success) events.push({ ...event.output, line });
      else if (!v.is(otherSchema, value))
        return refused(
          `the object at line ${line} is not an event: ${v.getDotPath(event.issues[0])} is missing or invalid`,
        );
    }
    for (; at < end; at++) if (text[at] === "\n") line += 1;
  }
  return ok(events);
}

/** Returns the offset after the object that begins at `start`, or `start` if no complete object begins there. */
function objectEnd(text: string, start: number): number {
  if (text[start] !== "{") return start;
  let [depth, isInString] = [0, false];
  for (let at = start; at < text.length; at++) {
    const char = text[at];
    if (char === "\\") at += 1;
    else if (char === '"') isInString = !isInString;
    else if (!isInString && char === "{") depth += 1;
    else if (!isInString && char === "}" && --depth === 0) return at + 1;
  }
  return start;
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
