/** `muster secret set --env-file`, which uses the parser of Compose's `.env`. No message has a value. */
import { poll } from "../../client/waiting/wait.ts";
import { diskHost } from "../../manifest/compose/files/disk.ts";
import { envOfFiles, requiredEnvFile } from "../../manifest/compose/files/env-files.ts";
import { Report } from "../../manifest/compose/files/report.ts";
import { secretNameOf, secretVariableRule } from "../../manifest/compose/secrets/references.ts";
import { formatPlace, manifestProblem } from "../../manifest/manifest.ts";
import { invalidTextReason } from "../../manifest/values/fields.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { configBytesMax } from "../../model/storage/config.ts";
import type { CliContext } from "../terminal/console.ts";
import { readEnvPipes } from "../terminal/env-pipes.ts";
import { usageFailure } from "../terminal/failure.ts";
import { show } from "../root.ts";
import { awaitUsers, showWrite, type ConfigWrite, type WriteCommand } from "./write-results.ts";

type SetCommand = WriteCommand<{ readonly namespace: string; readonly exact?: true; readonly again?: true }>;

export async function setEnvSecrets(paths: readonly string[], command: SetCommand): Promise<void> {
  const { context, flags } = command;
  const { secrets, notes } = await readEnvSecrets(paths, command);
  for (const note of notes) await context.console.writeError(withoutControlChars(`note: ${note}\n`));
  const writes: ConfigWrite[] = [];
  for (const [name, content] of secrets) {
    const write = await setSecret(name, content, command).catch(async (error: unknown) => {
      if (writes.length > 0)
        await context.console.writeError(
          `note: ${writes.length} of ${secrets.size} secrets are set, and the error below concerns ${name}; the command is safe to repeat\n`,
        );
      throw error;
    });
    writes.push(write);
    // Each line appears at once, so that a failure shows which secrets were set.
    if (flags.json !== true) await showWrite(command, write);
  }
  if (flags.json === true) await show(context, flags, writes, () => "");
  await awaitUsers(command, writes);
}

/** Repeats the request after a transient error, because a long file exceeds the write rate of the store. */
function setSecret(
  name: string,
  content: string,
  { context, client, flags }: SetCommand,
): Promise<ConfigWrite> {
  const key = { namespace: flags.namespace, name };
  const subject = { name: `the secret ${name}`, lacks: "is not set", next: "run the command again" };
  return poll(subject, { timeoutMs: flags.timeout, signal: context.console.interrupted }, async () => ({
    done: { ...key, ...(await client.configs.set("secret", key, content, flags.again === true)) },
    state: "",
  }));
}

interface EnvSecrets {
  /** The contents, by the name of the secret. */
  readonly secrets: ReadonlyMap<string, string>;
  readonly notes: readonly string[];
}

/** Returns the secrets to set. Throws if one of them is invalid, so that a refused file changes nothing. */
async function readEnvSecrets(
  paths: readonly string[],
  { context, client, flags: { namespace, exact } }: SetCommand,
): Promise<EnvSecrets> {
  const { variables, notes } = await readVariables(paths, context);
  const named = new Map<string, { readonly variable: string; readonly value: string }>();
  for (const [variable, value] of variables) {
    const name = secretNameOf(variable);
    if (name === undefined) {
      notes.push(`${variable} is skipped: a secret needs ${secretVariableRule}`);
      continue;
    }
    const other = named.get(name);
    if (other !== undefined && other.value !== value)
      throw refusal(`${other.variable} and ${variable} both map to the secret ${name}`, "rename one of them");
    if (Buffer.byteLength(value) > configBytesMax)
      throw refusal(`${variable} is larger than ${configBytesMax / 1024} KiB`, "store it on a volume");
    if (invalidTextReason(value) !== undefined)
      throw refusal(`${variable} contains NUL, which no variable can hold`, "remove that character");
    named.set(name, { variable, value });
  }
  if (named.size === 0) throw refusal("the input has no variable for a secret", "write NAME=value lines");
  const config = (await client.configs.list("config", namespace)).find(({ name }) => named.has(name));
  if (config !== undefined)
    throw refusal(`${namespace}/${config.name} is a config`, "remove that config, or rename the variable");
  const existing = new Set((await client.configs.list("secret", namespace)).map(({ name }) => name));
  // A template such as `.env.example` must not erase the passwords of running services.
  const kept = [...named].filter(([name, { value }]) => value === "" && existing.has(name) && exact !== true);
  if (kept.length > 0)
    notes.push(
      `an empty value replaces an existing secret only with --exact; skipped: ${kept.map(([, { variable }]) => variable).join(", ")}`,
    );
  for (const [name] of kept) named.delete(name);
  return { secrets: new Map([...named].map(([name, { value }]) => [name, value])), notes };
}

function refusal(message: string, next: string): Error {
  return usageFailure(`--env-file: ${message}; nothing was changed`, next);
}

async function readVariables(
  paths: readonly string[],
  { env, console }: CliContext,
): Promise<{ readonly variables: ReadonlyMap<string, string>; readonly notes: string[] }> {
  const host = diskHost(env);
  const files = (await readEnvPipes(paths, console)).map((file) => requiredEnvFile(file, host));
  const report = new Report();
  const lookup = (name: string): string | undefined => (Object.hasOwn(env, name) ? env[name] : undefined);
  const notes = new Set<string>();
  const all = envOfFiles(files, {
    lookup,
    host,
    report,
    keepsCr: true,
    // The unset variable is not named, because `pa$word` would show a part of the password.
    onUnset: (place) =>
      notes.add(
        `${formatPlace(place)}: this line uses a variable that is not set, which gives no text, as in Compose; single quotes keep a $`,
      ),
  });
  if (report.faults.length > 0)
    throw new ProblemError(manifestProblem(report.faults, "fix the errors above; no secret was changed"));
  const variables = new Map([...all].filter(([variable]) => !variable.startsWith("COMPOSE_")));
  for (const [variable, value] of variables)
    if ((lookup(variable) ?? value) !== value)
      notes.add(
        `${variable} gets the value in the file, whereas Compose prefers the different one in this shell`,
      );
  return { variables, notes: [...notes] };
}
