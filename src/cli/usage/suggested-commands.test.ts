/** Checks that the commands suggested by errors and notes parse, and that they name the object concerned. */
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { expect, test } from "bun:test";
import { CommanderError } from "commander";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { adviceCommands, commandOf, removeVolumeCommand } from "../../model/problems/advice-text.ts";
import {
  deploymentAdviceKinds,
  fleetAdviceKinds,
  machineAdviceKinds,
  type Advice,
} from "../../model/problems/advice.ts";
import { createProgram } from "../program.ts";
import { insertCommandSeparator } from "./command-separator.ts";

/** Returns the real command tree, with actions that do nothing. */
async function inertProgram() {
  const ignore = async (): Promise<void> => {};
  const console = {
    ...{ write: ignore, writeError: ignore, input: async function* () {} },
    ...{ interrupted: new AbortController().signal, terminal: undefined },
  };
  const program = await createProgram({ env: {}, exitCode: 0, console }, { out: ignore, error: ignore });
  const disarm = (command: CommandUnknownOpts): void => {
    command.action(ignore);
    for (const one of command.commands) disarm(one);
  };
  for (const command of program.commands) disarm(command);
  return program;
}

/** Returns the parser's error for a command line that begins with `muster`. */
async function parseError(line: string): Promise<string | undefined> {
  const program = await inertProgram();
  try {
    await program.parseAsync(insertCommandSeparator(line.split(" ").slice(1), program), { from: "user" });
    return undefined;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    return `${line}: ${error.message}`;
  }
}

const deployment = "shop/web";
const samples: readonly Advice[] = [
  ...[...fleetAdviceKinds, ...machineAdviceKinds].map((kind) => ({ kind })),
  ...deploymentAdviceKinds.map((kind) => ({ kind, deployment })),
  ...(["forget-node", "uncordon"] as const).map((kind) => ({ kind, nodeName: "n2" })),
  ...(["list-deployments", "open-namespace", "show-quota"] as const).map((kind) => ({
    kind,
    namespace: "shop",
  })),
  ...(["set-secret", "set-config"] as const).map((kind) => ({ kind, namespace: "shop", name: "word" })),
  { kind: "find-deployment", name: "web" },
  { kind: "grant-access", name: "ann", role: "editor", namespaces: ["shop"] },
  { kind: "recover-store", store: "shop/counts" },
  { kind: "load-image", image: "web:1" },
  { kind: "read-logs", deployment, replica: 1, container: "app" },
  { kind: "scale", deployment, replicas: 3 },
  { kind: "undo", deployment, version: 4 },
  { kind: "move-data", deployment, replica: 1, to: "n2" },
  { kind: "forget-data", deployment, nodeName: "n2" },
  { kind: "keep-copy", deployment, replica: 1, nodeName: "n2" },
];

/** Arguments that the user must add, for hints that name only the command. */
const suppliedByUser: Partial<Record<Advice["kind"], string>> = {
  resolve: "web",
  "label-node": "n2 disk=ssd",
  "pull-image": "web:1",
  "remove-data": "web/data",
  "set-replica-range": "10.212.0.0/16",
  "set-service-range": "10.213.0.0/16",
  apply: "-f web.yaml",
  exec: "-- sh",
};

test("every kind of hint has a sample", () => {
  expect(samples.map(({ kind }): string => kind).toSorted()).toEqual(Object.keys(adviceCommands).toSorted());
});

test("the command of every hint parses", async () => {
  const lines = samples.map((advice) =>
    [commandOf(advice).replace(/^.*\| /, ""), ...[suppliedByUser[advice.kind] ?? []].flat()].join(" "),
  );
  lines.push(
    removeVolumeCommand({ namespace: "shop", name: "web" }, "data"),
    removeVolumeCommand({ namespace: "shop" }, "files"),
  );
  expect((await Promise.all(lines.map(parseError))).filter((error) => error !== undefined)).toEqual([]);
});

test("the command of every hint names its object", async () => {
  // These two need no object: a manifest contains the deployment's name, and a search covers all namespaces.
  const named = samples.filter(({ kind }) => kind !== "apply" && kind !== "find-deployment");
  const missing = named.flatMap(({ kind, ...object }) => {
    const args = commandOf({ kind, ...object } as Advice).split(/[ /]/);
    const parts = Object.values(object).flatMap((value) => String(value).split("/"));
    return parts.filter((part) => !args.includes(part)).map((part) => `${kind}: ${part}`);
  });
  expect(missing).toEqual([]);
});

/**
 * Finds each `muster COMMAND` in the string literals of the sources, and returns its arguments up to the end
 * of the clause. An interpolation becomes `X`.
 */
function writtenCommands(): readonly { readonly place: string; readonly names: readonly string[] }[] {
  const root = join(import.meta.dir, "../..");
  const paths = [
    ...new Bun.Glob(
      "{server,client,manifest,applying,backup,doctor,format,cli,addons,lab}/**/*.{ts,tsx}",
    ).scanSync(root),
  ].filter((path) => !/\.test\.tsx?$|\/(examples|completion-scripts)\.ts$/.test(path));
  return paths.flatMap((path) =>
    readFileSync(join(root, path), "utf8")
      .split("\n")
      .flatMap((line, index) => {
        if (!line.includes("muster ") || /^\s*(\/\/|\/?\*)/.test(line)) return [];
        const found = line
          .replaceAll(/\$\{[^{}]*\}/g, "X")
          .matchAll(/(?<![\w/.-])muster ((?:(?! muster )[^"'`,;:|<>&()\\])+)/g);
        return [...found].map(([, text = ""]) => ({
          place: `${path}:${index + 1}`,
          names: text.trim().replace(/\.$/, "").split(/ +/),
        }));
      }),
  );
}

/**
 * Returns the error in a command at the start of a sentence, if any. The command ends at the first ordinary
 * word that is not followed by a flag. A sentence may mention a command without arguments, but once it has a
 * flag or an operand, all required operands must be present.
 */
function faultOf(program: CommandUnknownOpts, args: readonly string[]): string | undefined {
  const rest = [...args];
  let command = program;
  for (;;) {
    const next = command.commands.find((one) => [one.name(), ...one.aliases()].includes(rest[0] ?? ""));
    if (next === undefined) break;
    [command] = [next, rest.shift()];
  }
  const isValue = (word: string): boolean => !/^[a-z]+$/.test(word);
  const [first] = rest;
  if (first === undefined || (command.commands.length > 0 && first.includes("X"))) return undefined;
  if (command.commands.length > 0 && command.registeredArguments.length === 0 && !isValue(first)) {
    // An unknown word may be prose, as in "muster finds it"; an operand or a flag after it shows that it is a command.
    const isCommand = /^(--?[a-z]|X)/.test(rest[1] ?? "") || (command !== program && rest.length === 1);
    return isCommand ? `no command ${first}` : undefined;
  }
  const options = [...command.options, ...program.options];
  let [operands, hasFlag] = [0, false];
  for (let word = rest.shift(); word !== undefined && word !== "--"; word = rest.shift()) {
    if (word === "--help" || word === "--version") return undefined;
    if (/^--?[a-z]/i.test(word)) {
      const flags = /^-[a-z]{2,}$/.test(word)
        ? [...word.slice(1)].map((letter) => `-${letter}`)
        : [word.replace(/=.*|X$/, "")];
      const found = flags.map((flag) => options.find(({ short, long }) => flag === short || flag === long));
      if (found.includes(undefined)) return `no flag ${word}`;
      if (found.at(-1)?.required === true && !word.includes("=")) rest.shift();
      hasFlag = true;
    } else if (isValue(word) || rest[0]?.startsWith("-") === true) operands += 1;
    else break;
  }
  const required = command.registeredArguments.filter(
    (one) => one.required && one.name() !== "command",
  ).length;
  return hasFlag && operands === 0 && required > 0 ? "names no object" : undefined;
}

test.each([
  ["volume remove X", "no command remove"],
  ["volume rm X --all", "no flag --all"],
  ["volume rm -n X", "names no object"],
  ["volume rm X -n X removes it", undefined],
])("the check of `muster %s` finds: %s", async (text, fault) => {
  expect(faultOf(await inertProgram(), text.split(" "))).toBe(fault);
});

test("every command quoted in a message exists, has valid flags, and names its object", async () => {
  const program = await inertProgram();
  const written = writtenCommands();
  expect(written.length).toBeGreaterThan(100);
  const faults = written.flatMap(({ place, names: args }) => {
    const fault = faultOf(program, args);
    return fault === undefined ? [] : `${place}: ${fault}: muster ${args.join(" ")}`;
  });
  expect(faults).toEqual([]);
});
