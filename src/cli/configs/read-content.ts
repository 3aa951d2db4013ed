/**
 * Reads the content of a config or secret from a file, a pipe or a prompt. Messages never quote the content.
 */
import { bareLine, configBytesMax, type ConfigKind } from "../../model/storage/config.ts";
import { contentOfBytes } from "../../model/container/file-content.ts";
import { readAtMost, untilInterrupted } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import { readText } from "../../manifest/yaml/decoding.ts";
import type { Console, ConsoleTerminal } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";

interface ContentRequest {
  readonly kind: ConfigKind;
  readonly name: string;
  /** The file to read. Undefined or `-` means standard input. */
  readonly file: string | undefined;
  /** Whether to keep the bytes unchanged and to accept empty content. */
  readonly isExact: boolean;
}

/**
 * Returns the content as text, or as bytes if it is not UTF-8. Prints a note if the content has something
 * that the user may not have intended, such as white space around a password.
 */
export async function readContent(
  console: Console,
  { kind, name, file, isExact }: ContentRequest,
): Promise<string | Uint8Array> {
  const path = file === "-" ? undefined : file;
  const { terminal, interrupted } = console;
  const shouldPrompt = path === undefined && terminal !== undefined && kind === "secret";
  const source = path === undefined ? "standard input" : "the file";
  const bytes = await readAtMost(
    path ?? (shouldPrompt ? promptWithoutEcho(console, terminal, name) : console.input()),
    configBytesMax,
    interrupted,
  ).catch((error: unknown) => {
    if (error instanceof CommandFailure || !(error instanceof Error && "code" in error)) throw error;
    // The path of a secret is not printed, because the user may have typed the password itself as the file
    // argument.
    throw usageFailure(
      `cannot read ${kind === "secret" ? source : (path ?? source)}: ${String(error.code)}`,
      `the second argument is a file; pass the value itself on standard input: muster ${kind} set ${name} < FILE`,
    );
  });
  if (bytes === undefined)
    throw usageFailure(
      `${source} is larger than ${configBytesMax / 1024} KiB`,
      "store it on a volume or in the image",
    );
  const { content: text, binary } = contentOfBytes(bytes);
  if (isExact) return binary === true ? bytes : text;
  if (binary === true) {
    // PowerShell redirects command output as UTF-16.
    if (readText(bytes).unreadable === undefined)
      throw usageFailure(
        `${source} is UTF-16 text; nothing was changed`,
        "save it as UTF-8, or keep its bytes with --exact",
      );
    await console.writeError(
      `note: ${source} is not UTF-8 text: every byte is kept, and the ${kind} can be used only as a file\n`,
    );
    return bytes;
  }
  const line = kind === "secret" ? onlyLineOf(text) : undefined;
  // Reject empty input. It usually means that an earlier command in the pipeline failed, and the empty value
  // would roll out to every deployment that uses it.
  if (text === "")
    throw usageFailure(`${source} is empty; nothing was changed`, `--exact sets an empty ${kind}`);
  if (line === "")
    throw usageFailure(
      `${source} has only white space; nothing was changed`,
      "add --exact to store the white space unchanged",
    );
  if (line !== undefined && line !== line.trim())
    await console.writeError("note: the secret begins or ends with white space, which is kept\n");
  return line ?? text;
}

/**
 * Returns the only non-blank line, without a byte order mark. Returns the empty string if there is no such
 * line, and undefined if there are several.
 */
export function onlyLineOf(text: string): string | undefined {
  const lines = text
    .replace(/^\ufeff/, "")
    .split(/[\r\n]+/)
    .filter((line) => line.trim() !== "");
  return lines.length > 1 ? undefined : (lines[0] ?? "");
}

/**
 * Longest expected pause between two chunks of one paste. Terminals and ssh deliver a long paste in several
 * chunks.
 */
const pasteGapMs = 150;

/**
 * Prompts for one line without echo. If the user pastes several lines, all of them are read. Otherwise the
 * remaining lines, such as the rest of a private key, would be run by the shell.
 */
async function* promptWithoutEcho(
  console: Console,
  terminal: ConsoleTerminal,
  name: string,
): AsyncGenerator<Uint8Array> {
  const restore = terminal.raw();
  let keys = "";
  try {
    await console.writeError(`value of ${name} (not shown): `);
    keys = await keysOfLine(console);
  } finally {
    restore();
    await console.writeError("\n");
  }
  let typed: string[] = [];
  for (const key of keys.replace(/\r\n?/g, "\n")) {
    if (key === "\x7f" || key === "\b") typed.pop();
    else if (key === "\x15") typed = [];
    else if (key >= " " || key === "\n" || key === "\t") typed.push(key);
    // Without echo, the user would not notice that an unsupported editing key became part of the value.
    else if (key !== "\x04")
      throw usageFailure(
        "an unsupported key was pressed: only Backspace and Ctrl-U can edit the value; nothing was set",
      );
  }
  yield Buffer.from(bareLine(typed.join("")));
}

/** Reads keys up to Enter or Ctrl-D, plus any input that follows without a pause. */
async function keysOfLine(console: Console): Promise<string> {
  const decoder = new TextDecoder();
  const quiet = new AbortController();
  const ended = AbortSignal.any([console.interrupted, quiet.signal]);
  let timer: ReturnType<typeof setTimeout> | undefined;
  let keys = "";
  try {
    for await (const chunk of untilInterrupted(console.input(), ended)) {
      const more = decoder.decode(chunk, { stream: true });
      if (more.includes("\x03"))
        throw new CommandFailure({
          code: "interrupted",
          message: "the prompt was interrupted; nothing was set",
        });
      keys += more;
      if (keys.length > 2 * configBytesMax) break;
      if (timer === undefined && !["\r", "\n", "\x04"].some((end) => more.includes(end))) continue;
      clearTimeout(timer);
      timer = setTimeout(() => quiet.abort(), pasteGapMs);
    }
  } catch (error) {
    if (!quiet.signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
  }
  return keys;
}
