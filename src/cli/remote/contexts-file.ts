/**
 * Access to contexts.yaml, which maps context names to remote machines. Users edit the file and keep it with
 * their dotfiles, so a write preserves comments and follows a symlink.
 */
import { randomUUID } from "node:crypto";
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { isMap, isNode, isScalar, isSeq, LineCounter, parseDocument, YAMLMap, type Document } from "yaml";
import { CommandFailure } from "../../client/failures.ts";
import { readText } from "../../manifest/yaml/decoding.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { mixedHostsError, parseAnyHost, type AnyHost } from "./any-host.ts";

/** The built-in context: the agent on this machine. */
export const localContext = "local";
export const contextNamePattern = /^\w[\w.-]{0,62}$/;
export const contextHostsMax = 16;
const fileBytesMax = 1024 * 1024;

const homeFolders = { config: ".config", cache: ".cache", state: ".local/state" } as const;

/**
 * Returns the path of a user file under the XDG base directories, or undefined if the process has no home
 * directory.
 */
export function userFile(
  env: CliContext["env"],
  base: keyof typeof homeFolders,
  name: string,
): string | undefined {
  const given = env[`XDG_${base.toUpperCase()}_HOME`] ?? "";
  if (isAbsolute(given)) return join(given, "muster", name);
  const home = env["HOME"] ?? "";
  return isAbsolute(home) ? join(home, homeFolders[base], "muster", name) : undefined;
}

/** Replaces the file atomically, with mode 0600. */
export function replaceFile(name: string, text: string): void {
  const path = targetOf(name);
  const staged = `${path}.${randomUUID()}.part`;
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  try {
    writeFileSync(staged, text, { flag: "wx", mode: 0o600, flush: true });
    renameSync(staged, path);
  } finally {
    rmSync(staged, { force: true });
  }
}

/** Resolves a symlink, even if its target does not exist yet. */
function targetOf(name: string): string {
  if (existsSync(name)) return realpathSync(name);
  const isLink = lstatSync(name, { throwIfNoEntry: false })?.isSymbolicLink() === true;
  return isLink ? resolve(realpathSync(dirname(name)), readlinkSync(name)) : name;
}

export class ContextsFile {
  readonly path: string | undefined;
  /** The name of the current context as written in the file. It may not match any context. */
  readonly current: string | undefined;
  readonly contexts = new Map<string, readonly AnyHost[]>();
  readonly #document: Document;
  readonly #lines = new LineCounter();
  readonly #usesCrlf: boolean;

  /** A missing file has no contexts. Throws CommandFailure with the position of any validation error. */
  constructor(env: CliContext["env"]) {
    this.path = userFile(env, "config", "contexts.yaml");
    const text = this.path === undefined ? "" : textIn(this.path);
    this.#usesCrlf = text.includes("\r\n");
    // The failsafe schema reads every value as a string, because a context may be named `2024` or `no`, which
    // YAML would otherwise read as a number or a boolean.
    const options = { schema: "failsafe", lineCounter: this.#lines, prettyErrors: false };
    this.#document = parseDocument(text.replaceAll("\r\n", "\n"), options);
    const [validationError] = this.#document.errors;
    if (validationError !== undefined)
      throw this.#validationError(validationError.pos[0], validationError.message);
    for (const { name, key, value } of this.#entries(this.#document.contents, "current and contexts")) {
      if (name === "contexts") this.#readContexts(value);
      else if (name === "current") this.current = this.#text(value, "the name of a context") || undefined;
      else
        throw this.#validationError(
          key,
          `unknown key ${JSON.stringify(name)}; the valid keys are current and contexts`,
        );
    }
  }

  add(name: string, hosts: readonly AnyHost[]): void {
    const document = this.#document;
    if (!isMap(document.contents)) document.contents = new YAMLMap();
    const known = document.get("contexts");
    const contexts = isMap(known) ? known : new YAMLMap();
    if (contexts.items.length === 0) contexts.flow = false;
    contexts.set(name, document.createNode(hosts.map(({ url }) => url)));
    document.set("contexts", contexts);
    this.#save();
  }

  use(name: string): void {
    if (name === (this.current ?? localContext)) return;
    // Write `current: local` instead of deleting the key. Deleting the key would drop the comments above it,
    // which are often the file's header.
    this.#document.set("current", name);
    this.#save();
  }

  remove(name: string): void {
    this.#document.deleteIn(["contexts", name]);
    if (name === this.current) this.#document.set("current", localContext);
    this.#save();
  }

  #readContexts(node: unknown): void {
    for (const { name, key, value } of this.#entries(node, "context names to hosts")) {
      if (!contextNamePattern.test(name) || name === localContext)
        throw this.#validationError(key, `${JSON.stringify(name)} is not a valid context name`);
      const items = isSeq(value) ? value.items : isEmptyNode(value) ? [] : [value];
      if (items.length === 0 || items.length > contextHostsMax)
        throw this.#validationError(key, `expected 1 to ${contextHostsMax} hosts for ${name}`);
      const hosts = items.map((item) => {
        const host = parseAnyHost(this.#text(item, "a host such as ssh://ann@n1"));
        if (!host.ok) throw this.#validationError(item, host.error);
        return host.value;
      });
      const validationError = mixedHostsError(hosts);
      if (validationError !== undefined) throw this.#validationError(key, validationError);
      this.contexts.set(name, hosts);
    }
  }

  #entries(node: unknown, what: string) {
    if (isEmptyNode(node)) return [];
    if (!isMap(node)) throw this.#validationError(node, `expected a map of ${what}`);
    return node.items.map(({ key, value }) => ({ name: this.#text(key, "a name"), key, value }));
  }

  #text(node: unknown, what: string): string {
    if (isEmptyNode(node)) return "";
    if (isScalar(node)) return String(node.value).trim();
    throw this.#validationError(node, `expected ${what}`);
  }

  /** Returns an error with the file position of `at`, which is a YAML node or an offset in the text. */
  #validationError(at: unknown, message: string): CommandFailure {
    const { line, col } = this.#lines.linePos(
      typeof at === "number" ? at : isNode(at) ? (at.range?.[0] ?? 0) : 0,
    );
    return new CommandFailure({
      code: "usage",
      message: "the contexts file is invalid",
      places: [{ file: this.path ?? "", line, column: col, message }],
      next: `correct the file; --host and --context ${localContext} work without it`,
    });
  }

  #save(): void {
    if (this.path === undefined)
      throw usageFailure("there is no home directory for the contexts file", "set HOME or XDG_CONFIG_HOME");
    const text = this.#document.toString({ lineWidth: 0 });
    try {
      replaceFile(this.path, this.#usesCrlf ? text.replaceAll("\n", "\r\n") : text);
    } catch (error) {
      throw new CommandFailure({
        code: "internal",
        message: `${this.path} could not be written: ${errorMessage(error)}`,
      });
    }
  }
}

function isEmptyNode(node: unknown): boolean {
  return node === null || (isScalar(node) && (node.value ?? "") === "");
}

function textIn(path: string): string {
  // `existsSync` is also false for an inaccessible file in another user's home, such as after su.
  if (!existsSync(path)) return "";
  const unusable = (why: string): Error =>
    usageFailure(`the contexts file ${path} ${why}`, "correct or remove the file");
  const stat = statSync(path);
  if (!stat.isFile()) throw unusable("is not a regular file");
  if (stat.size > fileBytesMax) throw unusable("is larger than 1 MiB");
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    throw unusable(`cannot be read: ${errorMessage(error)}`);
  }
  const { text, unreadable } = readText(bytes);
  if (unreadable !== undefined) throw unusable("is not valid UTF-8");
  return text.replace(/^\ufeff/, "");
}
