/**
 * The flags of `muster run`. Most are generated from the manifest's field tables, and a few are defined here.
 */
import { Option } from "@commander-js/extra-typings";
import { restartPolicies } from "../../../model/deployment/spec.ts";
import { parseFilePlace, parseRestart } from "../../../manifest/values/container.ts";
import { parseName } from "../../../manifest/values/fields.ts";
import { parseDuration } from "../../../manifest/values/quantity.ts";
import { inOrder, type Flag } from "../../../manifest/tables/field.ts";
import { allRows } from "../../../manifest/tables/spec-fields.ts";
import type { Program } from "../../root.ts";
import { flag } from "../../terminal/flags.ts";
import { parseVariable } from "../../terminal/variables.ts";
import { waitTimeoutMsDefault } from "../writes.ts";
import { parseFileFrom, parseVariableFrom } from "./config-flags.ts";

/** Order of the flags in the help, grouped by subject. Flags that are not listed here come last. */
const helpOrder = `name replicas scale-min scale-max scale-cpu scale-idle scale-sleep scale-wait
  publish site alias allow private after constraint prefer tolerate per-node everywhere priority
  guarantee env env-file label volume copies storage failover tmpfs file secret
  entrypoint user workdir hostname add-host network dns dns-search
  dns-option cpu cpu-reservation memory memory-reservation disk pids ulimit shm-size sysctl pid ipc device privileged
  all-system-calls group-add cap-add cap-drop read-only allow-new-privileges user-namespace init interactive tty runtime
  stop-signal stop-timeout pull restart schedule time-zone overlap start-within tries time-limit completions parallel`.split(
  /\s+/,
);

/**
 * Flags that cannot be generated from the manifest's field tables, because they read the user's environment
 * or files, or set two fields.
 */
export const ownFlags = {
  env: {
    usage: "-e, --env <name=value>",
    help: "set an environment variable; a name alone passes its value from your environment",
    repeats: "items",
    check: parseVariable,
  },
  envFile: {
    usage: "--env-file <file>",
    help: "read NAME=value lines from a file or pipe (- for standard input); quotes and # are part of the value, and -e takes precedence",
    repeats: "items",
  },
  file: {
    usage: "--file <source:target>",
    help: "copy a local file into the spec, as SOURCE:TARGET[:MODE[:OWNER]]",
    repeats: "items",
    check: parseFilePlace,
  },
  secret: {
    usage: "--secret <source:target>",
    help: "like --file, but for a password or key; the content is never shown",
    repeats: "items",
    check: parseFilePlace,
  },
  envFrom: {
    usage: "--env-from <variable=name>",
    help: "set an environment variable from a config or secret of the namespace",
    repeats: "items",
    check: parseVariableFrom,
  },
  fileFrom: {
    usage: "--file-from <name:target>",
    help: "create a file from a config or secret of the namespace, as NAME:TARGET[:MODE[:OWNER]][,reload=SIGNAL]",
    repeats: "items",
    check: parseFileFrom,
  },
  restart: {
    usage: "--restart <policy>",
    help: "when to restart a container that exits; on-failure:5 restarts at most 5 times",
    choices: restartPolicies,
    check: parseRestart,
    default: "always",
  },
} satisfies Record<string, Flag>;

export function runCommand(program: Program) {
  const command = program
    .command("run")
    .argument("[image]", "image reference, such as registry.example.com/team/app:1.2; omit it with --from")
    .argument("[command...]", "override the image's command; options after it are passed to the command");
  const options = [...allRows.flatMap((row) => row.flags), ...Object.values(ownFlags)].map(optionOf);
  for (const option of inOrder(options, helpOrder, (one) => one.name())) command.addOption(option);
  return command
    .option(
      "--rm",
      "run once: print the output, exit with the container's exit code, then delete the deployment",
    )
    .option(
      "--from <name>",
      "like --rm, but with the image, variables, files and volumes of NAME or NAME/REPLICA",
    )
    .option("--container <name>", "with --from: the container to copy (default: the first)", flag(parseName))
    .option("--manifest", "print the equivalent manifest without running it")
    .option("--wait", "wait until all replicas are running")
    .option("--timeout <duration>", "how long to wait", flag(parseDuration), waitTimeoutMsDefault);
}

/**
 * Creates the Commander option for a flag. The option's value is the raw text, or a list of raw texts if the
 * flag is repeatable.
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

/**
 * Returns the raw values that the command line gives for a flag, in order. A boolean flag has the value
 * `"true"`.
 */
export type Typed = (flag: Flag) => readonly string[];

export function typedIn(command: { getOptionValue(name: string): unknown }): Typed {
  return ({ usage }) => [command.getOptionValue(new Option(usage).attributeName()) ?? []].flat().map(String);
}

/** Like `typedIn`, but ignores default values. */
export function explicitlyTypedIn(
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
