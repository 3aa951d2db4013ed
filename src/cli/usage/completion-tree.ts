/** Derives the completion data from the command tree, so that commands and options are defined only once. */
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { addOnNames } from "../addons/add-on-names.ts";

export type Completable =
  /** A fixed list of choices. */
  | { readonly kind: "words"; readonly names: readonly string[] }
  /** A local file path. */
  | { readonly kind: "path" }
  /** A deployment name, queried from the agent. */
  | { readonly kind: "deployment" }
  /** `DATA@NAME`, queried from the agent. */
  | { readonly kind: "snapshot" }
  /** Free text, without suggestions. */
  | { readonly kind: "free" };

export interface CompletionOption {
  /** The option's names as typed, such as `-n` and `--namespace`. */
  readonly names: readonly string[];
  readonly description: string;
  /** The kind of value. Undefined for a boolean flag. */
  readonly value: Completable | undefined;
}

export interface CompletionCommand {
  /** The command's path, such as `/cohort/show`. Empty for the root command. */
  readonly path: string;
  readonly description: string;
  readonly options: readonly CompletionOption[];
  readonly commands: readonly { readonly name: string; readonly description: string }[];
  /** The kind of the first positional argument. */
  readonly argument: Completable;
}

/** Returns every command in the tree. Each entry includes the global options. */
export function completionTree(program: CommandUnknownOpts): readonly CompletionCommand[] {
  return below(program, "", optionsOf(program));
}

function below(
  command: CommandUnknownOpts,
  path: string,
  shared: readonly CompletionOption[],
): readonly CompletionCommand[] {
  const own = path === "" ? [] : optionsOf(command);
  const node: CompletionCommand = {
    path,
    description: command.description(),
    options: [...own, ...shared, { names: ["-h", "--help"], description: "show the help", value: undefined }],
    commands: command.commands.map((child) => ({ name: child.name(), description: child.description() })),
    argument: argumentOf(command),
  };
  return [node, ...command.commands.flatMap((child) => below(child, `${path}/${child.name()}`, shared))];
}

function optionsOf(command: CommandUnknownOpts): readonly CompletionOption[] {
  return command.options
    .filter((option) => !option.hidden)
    .map((option) => ({
      names: [option.short, option.long].filter((name) => name !== undefined),
      description: option.description,
      value: option.required || option.optional ? valueOf(option.flags, option.argChoices) : undefined,
    }));
}

function valueOf(flags: string, choices: readonly string[] | undefined): Completable {
  if (choices !== undefined) return { kind: "words", names: choices };
  return /<(?:path|file|dir)>$/.test(flags) ? { kind: "path" } : { kind: "free" };
}

function argumentOf(command: CommandUnknownOpts): Completable {
  const [first] = command.registeredArguments;
  if (first === undefined) return { kind: "free" };
  if (first.argChoices !== undefined) return { kind: "words", names: first.argChoices };
  if (first.name() === "add-on") return { kind: "words", names: addOnNames };
  if (first.name() === "snapshot") return { kind: "snapshot" };
  return first.name() === "name" ? { kind: "deployment" } : { kind: "path" };
}
