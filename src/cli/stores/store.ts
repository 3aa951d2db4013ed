/** `muster store ...`: manages a namespace's stores of small versioned values. */
import { isUtf8 } from "node:buffer";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError } from "../../model/problem.ts";
import {
  storeName,
  valueBytesMax,
  valueTooLarge,
  type StoreFreshness,
  type StoreKey,
  type StoreView,
  type ValueConditions,
  type ValuesView,
} from "../../model/store.ts";
import { withoutUnseen } from "../../model/unseen.ts";
import { readAtMost } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import { namePattern } from "../../manifest/fields.ts";
import { formatSize } from "../images/image-words.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";

const storeCommand = (program: Program) => program.command("store").helpCommand(false);
type StoreCommand = ReturnType<typeof storeCommand>;

const storeHelp = "its name, a namespace may stand before it";
const staleHelp = "without a majority, take what a member knew last";
const versionHelp = "only if the value has this version";

export function registerStore(program: Program, context: CliContext): void {
  const store = storeCommand(program);
  registerReads(store, context);
  registerWrites(store, context);
  store
    .command("delete")
    .description("end a store with all its values")
    .argument("<store>", storeHelp)
    .option("--yes", "say that the values are to be lost")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const key = storeTarget(name, flags.namespace);
      if (options.yes !== true)
        throw usageFailure(
          `this would end the store ${storeName(key)} with all its values`,
          "say so with --yes",
        );
      const answer = await connect(flags, context).stores.delete(key);
      await show(context, flags, { ...key, ...answer }, () => `${storeName(key)}: deleted\n`);
    });
  store
    .command("recover")
    .description("found a store anew from what is left, when most of its voters are lost")
    .argument("<store>", storeHelp)
    .option("--lost-are-off", "the lost voters are off: one that still runs would go on with its own values")
    .option("--even-empty", "also when no machine that is up has a copy: all values are lost then")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const key = storeTarget(name, flags.namespace);
      const view = await connect(flags, context).stores.recover(key, {
        lostAreOff: options.lostAreOff === true,
        evenEmpty: options.evenEmpty === true,
      });
      const keys =
        view.keys === undefined ? "" : `, with ${view.keys} ${view.keys === 1 ? "value" : "values"}`;
      await show(
        context,
        flags,
        view,
        () => `${storeName(key)}: recovered on ${view.voters.join(", ")}${keys}\n`,
      );
    });
}

function registerReads(store: StoreCommand, context: CliContext): void {
  store
    .command("ls")
    .description("list the stores of all namespaces, or the keys of one store")
    .argument("[store]", storeHelp)
    .option("--prefix <text>", "only keys that begin so")
    .option("--stale", staleHelp)
    .action(async (name, { prefix = "", stale = false }, command) => {
      const flags = command.optsWithGlobals();
      const { stores } = connect(flags, context);
      if (name === undefined) {
        if (prefix !== "") throw usageFailure("--prefix is for the keys of one store", "name the store");
        const isNamed = command.getOptionValueSourceWithGlobals("namespace") === "cli";
        return show(context, flags, await stores.list(isNamed ? flags.namespace : undefined), formatStores);
      }
      const view = await stores.values(storeTarget(name, flags.namespace), { prefix, stale });
      await show(context, flags, view, formatValues);
      if (view.freshness.source === "member") await context.console.complain(staleNote);
    });
  store
    .command("get")
    .description("write a value to standard output, byte for byte")
    .argument("<store>", storeHelp)
    .argument("<key>", "the value's key")
    .option("--stale", staleHelp)
    .option("--reveal", "show a secret value also on a terminal")
    .action(async (name, key, { stale = false, reveal }, command) => {
      const flags = command.optsWithGlobals();
      const { console } = context;
      const target = storeTarget(name, flags.namespace);
      const { stores } = connect(flags, context);
      const value = await stores.get(target, key, { stale });
      const what = `${storeName(target)}/${key}`;
      if (value === undefined)
        throw new ProblemError({
          code: "not-found",
          message: `there is no value ${what}`,
          next: "muster store ls lists the stores, and with a name its keys",
        });
      const isSeen = console.isOutputTerminal ?? console.terminal !== undefined;
      if (isSeen && value.secret && reveal !== true)
        throw usageFailure(
          `${what} is secret, and this is a terminal`,
          "pipe it on, or show it with --reveal",
        );
      if (value.isStale) await console.complain(staleNote);
      const { bytes, ...rest } = value;
      if (flags.json === true)
        return show(
          context,
          flags,
          { key, ...rest, base64: Buffer.from(bytes).toString("base64") },
          () => "",
        );
      if (!isSeen) return console.write(bytes);
      if (!isUtf8(bytes))
        throw usageFailure(`${what} is no text, and this is a terminal`, "pipe it on, or into a file");
      await console.write(withoutUnseen(Buffer.from(bytes).toString().replace(/\n?$/, "\n")));
    });
}

function registerWrites(store: StoreCommand, context: CliContext): void {
  store
    .command("set")
    .description("set a value, byte for byte; the first write founds the store")
    .argument("<store>", storeHelp)
    .argument("<key>", "the value's key")
    .argument("[value]", "a text; without it, --file")
    .option("--file <path>", "the value is this file; - for standard input")
    .option("--secret", "seal it, as secret files are")
    .option("--if-version <version>", versionHelp, flag(parseVersion))
    .option("--if-absent", "only if there is no such value")
    .action(async (name, key, text, options, command) => {
      const flags = command.optsWithGlobals();
      const target = storeTarget(name, flags.namespace);
      const { file, secret = false } = options;
      const conditions = conditionsOf(options);
      if ((text === undefined) === (file === undefined))
        throw usageFailure("say the value once", "give a text, --file PATH, or --file - for standard input");
      if (secret && text !== undefined)
        throw usageFailure(
          "a secret among the arguments shows in the list of processes and the shell's history",
          "use --file PATH, or --file - for standard input",
        );
      const bytes = text ?? (await contentOf(file ?? "-", context));
      const answer = await connect(flags, context).stores.put(target, key, bytes, { secret, ...conditions });
      await show(
        context,
        flags,
        answer,
        () =>
          `${storeName(target)}/${key}: version ${answer.version}${answer.changed ? "" : ", unchanged"}\n`,
      );
    });
  store
    .command("rm")
    .description("remove a value")
    .argument("<store>", storeHelp)
    .argument("<key>", "the value's key")
    .option("--if-version <version>", versionHelp, flag(parseVersion))
    .action(async (name, key, options, command) => {
      const flags = command.optsWithGlobals();
      const target = storeTarget(name, flags.namespace);
      const answer = await connect(flags, context).stores.remove(target, key, conditionsOf(options));
      await show(
        context,
        flags,
        answer,
        () => `${storeName(target)}/${key}: ${answer.changed ? "removed" : "was not there"}\n`,
      );
    });
}

const staleNote = "note: no majority answers; this is what a member knew last\n";

function storeTarget(text: string, namespace: string): StoreKey {
  const [first = "", second, ...more] = text.split("/");
  const key = second === undefined ? { namespace, name: first } : { namespace: first, name: second };
  if (more.length === 0 && namePattern.test(key.name) && namePattern.test(key.namespace)) return key;
  throw usageFailure(
    `${JSON.stringify(text)} names no store`,
    "use NAME, or NAMESPACE/NAME; a key is an argument of its own",
  );
}

function parseVersion(text: string): Outcome<number, string> {
  return /^\d{1,15}$/.test(text) ? ok(Number(text)) : refused("expected a version, such as 51");
}

function conditionsOf({ ifVersion, ifAbsent }: ValueConditions): ValueConditions {
  if (ifVersion === undefined) return ifAbsent === true ? { ifAbsent } : {};
  if (ifAbsent === true)
    throw usageFailure("--if-version and --if-absent cannot both hold", "use one of them");
  return { ifVersion };
}

async function contentOf(path: string, { console }: CliContext): Promise<Uint8Array> {
  const source = path === "-" ? console.input() : path;
  const bytes = await readAtMost(source, valueBytesMax, console.interrupted).catch((error: unknown) => {
    if (error instanceof CommandFailure || !(error instanceof Error)) throw error;
    throw usageFailure(`cannot read the value: ${error.message}`, "name a file, or - for standard input");
  });
  if (bytes === undefined) throw new ProblemError(valueTooLarge());
  return bytes;
}

function formatStores(stores: readonly StoreView[]): string {
  return formatTable(
    ["NAMESPACE", "STORE", "KEYS", "SIZE", "VOTERS", "STATUS"],
    stores.map(({ namespace, name, keys, bytes, voters, freshness }) => [
      ...[namespace, name, `${keys ?? "?"}`, bytes === undefined ? "?" : formatSize(bytes)],
      ...[voters.join(","), statusOf(freshness)],
    ]),
  );
}

function statusOf(freshness: StoreFreshness | undefined): string {
  if (freshness === undefined) return "no member answers";
  return freshness.source === "steward" ? "ok" : `no steward; as ${freshness.node} knew it`;
}

function formatValues({ values }: ValuesView): string {
  return formatTable(
    ["KEY", "VERSION", "SIZE", "SECRET"],
    values.map(({ key, version, bytes, secret }) => [
      key,
      `${version}`,
      formatSize(bytes),
      secret ? "yes" : "no",
    ]),
  );
}
