/** `muster store ...`: manages a namespace's stores of small versioned values. */
import { isUtf8 } from "node:buffer";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import {
  storeName,
  valueBytesMax,
  valueTooLarge,
  type StoreFreshness,
  type StoreKey,
  type StoreView,
  type ValueConditions,
  type ValuesView,
} from "../../model/storage/store.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import { readAtMost } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { formatSize } from "../images/image-format.ts";
import { connect, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { formatTable } from "../terminal/table.ts";
import { groups } from "../usage/groups.ts";

const createCommand = (program: Program) => program.command("store").helpCommand(false);
type StoreCommand = ReturnType<typeof createCommand>;

const storeHelp = "NAME or NAMESPACE/NAME";
const staleHelp = "if the store has no quorum, read the last known state of one of its members";
const versionHelp = "only if the value currently has this version";

export const storeCommand = {
  name: "store",
  group: groups.files,
  description: "read and write key-value stores, and list, delete or recover them",
  register: registerStore,
};

function registerStore(program: Program, context: CliContext): void {
  const store = createCommand(program);
  registerReads(store, context);
  registerWrites(store, context);
  store
    .command("delete")
    .description("delete a store and all its values")
    .argument("<store>", storeHelp)
    .option("--yes", "confirm that the values will be lost")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const key = storeTarget(name, flags.namespace);
      if (options.yes !== true)
        throw usageFailure(
          `this would delete the store ${storeName(key)} and all its values`,
          "confirm with --yes",
        );
      const response = await connect(flags, context).stores.delete(key);
      await show(context, flags, { ...key, ...response }, () => `${storeName(key)}: deleted\n`);
    });
  store
    .command("recover")
    .description("rebuild a store from the remaining copies after it has lost a majority of its voters")
    .argument("<store>", storeHelp)
    // The root command parses this flag. An editor's flag covers only this store.
    .option(
      "--lost-are-off",
      "confirm that the lost voters are powered off; a voter that is still running would keep serving its own, diverging values",
    )
    .option("--even-empty", "recover even if no running machine has a copy, which loses all values")
    .action(async (name, options, command) => {
      const flags = command.optsWithGlobals();
      const key = storeTarget(name, flags.namespace);
      const view = await connect(flags, context).stores.recover(key, {
        lostAreOff: flags.lostAreOff === true,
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
    .option("--prefix <text>", "list only keys with this prefix")
    .option("--stale", staleHelp)
    .action(async (name, { prefix = "", stale = false }, command) => {
      const flags = command.optsWithGlobals();
      const { stores } = connect(flags, context);
      if (name === undefined) {
        if (prefix !== "")
          throw usageFailure(
            "--prefix applies to the keys of one store, so it needs a store name",
            "specify the store",
          );
        const isNamed = command.getOptionValueSourceWithGlobals("namespace") === "cli";
        return show(context, flags, await stores.list(isNamed ? flags.namespace : undefined), formatStores);
      }
      const target = storeTarget(name, flags.namespace);
      const view = await stores.values(target, { prefix, stale }).catch(suggestStale(stale));
      await show(context, flags, view, formatValues);
    });
  store
    .command("get")
    .description("write a value to standard output, byte for byte")
    .argument("<store>", storeHelp)
    .argument("<key>", "the value's key")
    .option("--stale", staleHelp)
    .option("--reveal", "print a secret value even on a terminal")
    .action(async (name, key, { stale = false, reveal }, command) => {
      const flags = command.optsWithGlobals();
      const { console } = context;
      const target = storeTarget(name, flags.namespace);
      const { stores } = connect(flags, context);
      const value = await stores.get(target, key, { stale }).catch(suggestStale(stale));
      const what = `${storeName(target)}/${key}`;
      if (value === undefined)
        throw new ProblemError({
          code: "not-found",
          message: `the store ${storeName(target)} has no key ${key}`,
          next: "muster store ls lists the stores, and muster store ls STORE lists the keys of a store",
        });
      const isSeen = console.isOutputTerminal ?? console.terminal !== undefined;
      if (isSeen && value.secret && reveal !== true)
        throw usageFailure(
          `${what} is secret, and is not printed to a terminal by default`,
          "pipe the output to another command, or print it with --reveal",
        );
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
        throw usageFailure(
          `${what} is binary and cannot be printed to a terminal`,
          "pipe the output to another command or to a file",
        );
      await console.write(withoutControlChars(Buffer.from(bytes).toString().replace(/\n?$/, "\n")));
    });
}

function registerWrites(store: StoreCommand, context: CliContext): void {
  store
    .command("set")
    .description("set a value, byte for byte; the first write creates the store")
    .argument("<store>", storeHelp)
    .argument("<key>", "the value's key")
    .argument("[value]", "the value as text; omit it when using --file")
    .option("--file <path>", "read the value from this file, or - for standard input")
    .option("--secret", "encrypt the value, like a secret file")
    .option("--if-version <version>", versionHelp, flag(parseVersion))
    .option("--if-absent", "only if the key does not exist yet")
    .action(async (name, key, text, options, command) => {
      const flags = command.optsWithGlobals();
      const target = storeTarget(name, flags.namespace);
      const { file, secret = false } = options;
      const conditions = conditionsOf(options);
      if ((text === undefined) === (file === undefined))
        throw usageFailure(
          text === undefined
            ? "no value was given"
            : "the value was given both as an argument and with --file",
          "pass the value as an argument, with --file PATH, or with --file - for standard input",
        );
      if (secret && text !== undefined)
        throw usageFailure(
          "a secret cannot be passed as an argument, because arguments are visible in the process list and the shell history",
          "use --file PATH, or --file - for standard input",
        );
      const bytes = text ?? (await contentOf(file ?? "-", context));
      const response = await connect(flags, context).stores.put(target, key, bytes, {
        secret,
        ...conditions,
      });
      await show(
        context,
        flags,
        response,
        () =>
          `${storeName(target)}/${key}: version ${response.version}${response.changed ? "" : ", unchanged"}\n`,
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
      const response = await connect(flags, context).stores.remove(target, key, conditionsOf(options));
      await show(
        context,
        flags,
        response,
        () => `${storeName(target)}/${key}: ${response.changed ? "removed" : "did not exist"}\n`,
      );
    });
}

function storeTarget(text: string, namespace: string): StoreKey {
  const [first = "", second, ...more] = text.split("/");
  const key = second === undefined ? { namespace, name: first } : { namespace: first, name: second };
  if (more.length === 0 && namePattern.test(key.name) && namePattern.test(key.namespace)) return key;
  throw usageFailure(
    `${JSON.stringify(text)} is not a valid store name`,
    "use NAME or NAMESPACE/NAME, in lowercase letters, digits and '-'; pass the key as a separate argument",
  );
}

function parseVersion(text: string): Outcome<number, string> {
  return /^\d{1,15}$/.test(text) ? ok(Number(text)) : refused("is not a version number such as 51");
}

function conditionsOf({ ifVersion, ifAbsent }: ValueConditions): ValueConditions {
  if (ifVersion === undefined) return ifAbsent === true ? { ifAbsent } : {};
  if (ifAbsent === true)
    throw usageFailure("--if-version and --if-absent cannot be used together", "use one of them");
  return { ifVersion };
}

async function contentOf(path: string, { console }: CliContext): Promise<Uint8Array> {
  const source = path === "-" ? console.input() : path;
  const bytes = await readAtMost(source, valueBytesMax, console.interrupted).catch((error: unknown) => {
    if (error instanceof CommandFailure || !(error instanceof Error)) throw error;
    throw usageFailure(`cannot read the value: ${error.message}`, "specify a file, or - for standard input");
  });
  if (bytes === undefined) throw new ProblemError(valueTooLarge());
  return bytes;
}

function formatStores(stores: readonly StoreView[]): string {
  return formatTable(
    ["NAMESPACE", "STORE", "KEYS", "SIZE", "VOTERS", "STATUS"],
    stores.map(({ namespace, name, keys, bytes, voters, freshness, missingVoters }) => [
      ...[namespace, name, `${keys ?? "?"}`, bytes === undefined ? "?" : formatSize(bytes)],
      ...[voters.join(","), statusOf(freshness, missingVoters)],
    ]),
  );
}

function statusOf(freshness: StoreFreshness | undefined, missingVoters: number | undefined): string {
  if (freshness === undefined) return "no member responds";
  if (freshness.source !== "steward") return `no leader; last known copy from ${freshness.node}`;
  return missingVoters === undefined ? "ok" : `too few voters: needs ${missingVoters} more`;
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

/** Adds `--stale` to the advice for a store without a quorum. The agent cannot, since other commands lack it. */
function suggestStale(isStale: boolean): (error: unknown) => never {
  return (error) => {
    if (isStale || !(error instanceof ProblemError) || error.problem.code !== "no-quorum") throw error;
    const next = `add --stale to read a member's last known state; or ${error.problem.next ?? "try again"}`;
    throw new ProblemError({ ...error.problem, next });
  };
}
