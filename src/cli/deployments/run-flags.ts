/**
 * The flags of `muster run`. Most are generated from the manifest's field tables, and a few are defined here.
 */
import { Option } from "@commander-js/extra-typings";
import { restartPolicies } from "../../model/spec.ts";
import { parseFilePlace, parseRestart } from "../../manifest/container-values.ts";
import { parseName } from "../../manifest/fields.ts";
import { parseSpan } from "../../manifest/quantity.ts";
import { inOrder, type Flag } from "../../manifest/tables/field.ts";
import { allRows } from "../../manifest/tables/spec-fields.ts";
import type { Program } from "../root.ts";
import { flag } from "../terminal/flags.ts";
import { parseVariable } from "../terminal/variables.ts";
import { waitTimeoutMsDefault } from "./writes.ts";
import { parseFileFrom, parseVariableFrom } from "./from-flags.ts";

/** Order of the flags in the help, grouped by subject. Flags that are not listed here come last. */
const helpOrder =
  `name replicas scale-min scale-max scale-cpu publish site alias allow private after constraint prefer tolerate per-node everywhere priority
  guarantee env env-file label volume tmpfs file secret entrypoint user workdir hostname add-host network dns dns-search
  dns-option cpu cpu-reservation memory memory-reservation disk pids ulimit shm-size sysctl pid ipc device privileged
  all-system-calls group-add cap-add cap-drop read-only allow-new-privileges user-namespace init interactive tty runtime
  stop-signal stop-timeout pull restart schedule time-zone overlap start-within tries time-limit completions parallel`.split(
    /\s+/,
  );

/**
 * Flags that the field tables cannot express, because they read the caller's environment or files, or set two
 * fields.
 */
export const ownFlags = {
  env: {
    usage: "-e, --env <name=value>",
    help: "variable of the environment, or the name of one of yours",
    repeats: "items",
    check: parseVariable,
  },
  envFile: {
    usage: "--env-file <file>",
    help: "lines as of -e, quotes and # taken as they are, and before those",
    repeats: "items",
  },
  file: {
    usage: "--file <place>",
    help: "SOURCE:TARGET[:MODE[:OWNER]], a file of yours put into the spec",
    repeats: "items",
    check: parseFilePlace,
  },
  secret: {
    usage: "--secret <place>",
    help: "as --file, for a password or a key: its content is shown nowhere",
    repeats: "items",
    check: parseFilePlace,
  },
  envFrom: {
    usage: "--env-from <variable=name>",
    help: "a variable from a config or secret of the namespace",
    repeats: "items",
    check: parseVariableFrom,
  },
  fileFrom: {
    usage: "--file-from <place>",
    help: "NAME:TARGET[:MODE[:OWNER]][,reload=SIGNAL], a file from a config or secret of the namespace",
    repeats: "items",
    check: parseFileFrom,
  },
  restart: {
    usage: "--restart <policy>",
    help: "when a container that ended is started again; on-failure:5 is so often at most",
    choices: restartPolicies,
    check: parseRestart,
    default: "always",
  },
} satisfies Record<string, Flag>;

export function runCommand(program: Program) {
  const command = program
    .command("run")
    .argument("[image]", "image reference, such as registry.example.com/team/app:1.2; none with --from")
    .argument("[command...]", "replaces the image's command; options behind it are its own");
  const options = [...allRows.flatMap((row) => row.flags), ...Object.values(ownFlags)].map(optionOf);
  for (const option of inOrder(options, helpOrder, (one) => one.name())) command.addOption(option);
  return command
    .option("--rm", "run it once: show its output, end with its exit code, and leave nothing")
    .option("--from <name>", "as --rm, with the image, variables, files and volumes of NAME or NAME/REPLICA")
    .option(
      "--container <name>",
      "with --from: which of its containers (default: the first)",
      flag(parseName),
    )
    .option("--manifest", "print a manifest that declares the same, and run nothing")
    .option("--wait", "until all replicas run")
    .option("--timeout <span>", "how long to wait", flag(parseSpan), waitTimeoutMsDefault);
}

/**
 * Creates the Commander option for a flag. The option's value is the raw text, or a list of them if the flag
 * is repeatable.
 */
function optionOf({
  usage,
  help,
  repeats,
  choices,
  conflicts,
  check,
  translate,
  default: text,
}: Flag): Option {
  const option = new Option(usage, repeats === undefined ? help : `${help}; may be repeated`);
  if (choices !== undefined) option.choices(choices);
  if (conflicts !== undefined) option.conflicts(conflicts);
  if (text !== undefined) option.default(text, text);
  const parse = translate ?? check;
  if (parse === undefined && repeats === undefined) return option;
  option.argParser((typed, before: string | readonly string[] = []) => {
    if (parse !== undefined) flag<unknown>(parse)(typed);
    return repeats === undefined ? typed : [before, typed].flat();
  });
  return option;
}

/** Returns the values given for a flag, in order. A boolean flag has the value `"true"`. */
export type Typed = (flag: Flag) => readonly string[];

export function typedIn(command: { getOptionValue(name: string): unknown }): Typed {
  return ({ usage }) => [command.getOptionValue(new Option(usage).attributeName()) ?? []].flat().map(String);
}

/** Like `typedIn`, but ignores default values. */
export function reallyTypedIn(
  command: Parameters<typeof typedIn>[0] & { getOptionValueSource(name: string): unknown },
): Typed {
  return (one) =>
    command.getOptionValueSource(new Option(one.usage).attributeName()) === "default"
      ? []
      : typedIn(command)(one);
}

/** Returns the long name of a flag, such as `--user`. */
export function nameOf({ usage }: Flag): string {
  return `--${new Option(usage).name()}`;
}
