/** The flags of `muster up`, without its action. A client checks them for the agent of another machine. */
import { InvalidArgumentError, Option } from "commander";
import type { Program } from "../../root.ts";
import { definitionOf, settingNames, type SettingName } from "./up-config.ts";

/** The settings file that is read if it exists and no other file is specified. */
export const defaultConfigPath = "/etc/muster/muster.yaml";

/** Adds the command. Parsing fills `texts` with the values of the settings' flags. */
export function declareUp(program: Program) {
  const command = program
    .command("up")
    .option(
      "--config <file>",
      `read settings from a YAML file (default: $MUSTER_CONFIG, or ${defaultConfigPath} if it exists)`,
    )
    .option("--restore <file>", "restore a fleet and all its deployments from a backup")
    .option("--partial", "with --restore: accept a backup that lacks a part of the fleet")
    .option("--passphrase-file <path>", "file whose first line is the passphrase of an encrypted backup")
    .option("--show-config", "print every setting and its origin without starting the agent")
    .option("--detach", "run in the background, and return when the agent is ready");
  const texts = new Map<string, string | readonly string[]>();
  for (const name of settingNames) {
    const option = optionOf(name, texts);
    if (option !== undefined) command.addOption(option);
  }
  return { command, texts };
}

/**
 * Creates the option for a setting. The option stores its raw value in `texts`, in the same form as a file or
 * environment value.
 */
function optionOf(name: SettingName, texts: Map<string, string | readonly string[]>): Option | undefined {
  const { flag, help, choices, conflicts, isList, validate } = definitionOf(name);
  if (flag === undefined) return undefined;
  const option = new Option(flag, help);
  if (choices !== undefined) option.choices(choices);
  if (conflicts !== undefined) option.conflicts(conflicts);
  return option.argParser((value: string | undefined) => {
    // A flag without a value is a switch.
    const text = value ?? "true";
    const items = isList ? text.split(",").map((item) => item.trim()) : [text];
    for (const item of items) {
      const fault = validate(item);
      if (fault !== undefined) throw new InvalidArgumentError(`It ${fault}.`);
    }
    texts.set(name, isList ? [...(texts.get(name) ?? []), ...items] : text);
    return text;
  });
}
