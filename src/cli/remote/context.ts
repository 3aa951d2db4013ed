/** `muster context ...`: manages named lists of machines through which a fleet is reached. */
import { CommandFailure } from "../../client/failures.ts";
import { show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { formatTable } from "../terminal/table.ts";
import { anyHostForm, mixedHostsError, parseAnyHost, type AnyHost } from "./any-host.ts";
import { ContextFleet } from "./context-fleet.ts";
import { contextHostsMax, contextNamePattern, ContextsFile, localContext } from "./contexts-file.ts";

export function registerContext(program: Program, context: CliContext): void {
  const contexts = program.command("context").helpCommand(false);
  contexts
    .command("add")
    .description("add a context: a name for machines of one fleet, which are tried in the given order")
    .argument("<context>", "context name")
    .argument("<host...>", anyHostForm)
    .option("--force", "replace an existing context with the same name")
    .action(async (name, urls, options, command) => {
      if (!contextNamePattern.test(name))
        throw usageFailure(
          `${JSON.stringify(name)} is not a valid context name`,
          "use at most 63 letters, digits, '_', '.' or '-', not starting with '.' or '-'; the name comes first: muster context add prod ssh://ann@n1",
        );
      refuseLocal(name);
      const hosts = hostsOf(urls);
      const file = new ContextsFile(context.env);
      if (file.contexts.has(name) && options.force !== true)
        throw new CommandFailure({
          code: "already-exists",
          message: `the context ${name} already exists`,
          next: "add --force to replace it",
        });
      file.add(name, hosts);
      new ContextFleet(context.env, name).forget();
      const next =
        name === file.current
          ? ""
          : `; use it for one command with --context ${name}, or make it the default with muster context use ${name}`;
      const count = hosts.length === 1 ? "1 machine" : `${hosts.length} machines`;
      await show(
        context,
        command.optsWithGlobals(),
        { name, hosts: urls },
        () => `${name}: ${count}${next}\n`,
      );
    });
  contexts
    .command("ls")
    .description("list the contexts; * marks the current one")
    .action(async (_options, command) => {
      const file = new ContextsFile(context.env);
      const all = [[localContext, []] as const, ...file.contexts].map(([name, hosts]) => ({
        name,
        current: name === (file.current ?? localContext),
        hosts: hosts.map(({ url }) => url),
      }));
      const flags = command.optsWithGlobals();
      await show(context, flags, all, () =>
        formatTable(
          ["NAME", "HOSTS"],
          all.map(({ name, current, hosts }) => [
            current ? `${name} *` : name,
            hosts.join(" ") || "(this machine)",
          ]),
        ),
      );
      await warnIfOverridden(context, flags);
    });
  contexts
    .command("use")
    .description(`set the current context; ${localContext} is the agent on this machine`)
    .argument("<context>", "context name")
    .action(async (name, _options, command) => {
      const file = new ContextsFile(context.env);
      if (name !== localContext) refuseUnknown(file, name);
      file.use(name);
      const flags = command.optsWithGlobals();
      await show(context, flags, { current: name }, () => `${name} is the current context\n`);
      await warnIfOverridden(context, flags);
    });
  contexts
    .command("rm")
    .description("remove a context; nothing changes on its machines")
    .argument("<context>", "context name")
    .action(async (name, _options, command) => {
      refuseLocal(name);
      const file = new ContextsFile(context.env);
      refuseUnknown(file, name);
      file.remove(name);
      new ContextFleet(context.env, name).forget();
      const now = name === file.current ? `; ${localContext} is the current context` : "";
      await show(context, command.optsWithGlobals(), { removed: name }, () => `${name}: removed${now}\n`);
    });
}

function hostsOf(urls: readonly string[]): readonly AnyHost[] {
  if (urls.length > contextHostsMax)
    throw usageFailure(`a context can have at most ${contextHostsMax} hosts`);
  const hosts = urls.map((url, at) => {
    const host = parseAnyHost(url);
    if (!host.ok) throw usageFailure(host.error);
    if (urls.indexOf(url) !== at) throw usageFailure(`the host ${url} is listed twice`);
    return host.value;
  });
  const fault = mixedHostsError(hosts);
  if (fault !== undefined) throw usageFailure(fault);
  return hosts;
}

function refuseLocal(name: string): void {
  if (name === localContext)
    throw usageFailure(
      `the context ${localContext} is built in and cannot be changed: it always selects the agent of this machine`,
    );
}

function refuseUnknown({ contexts }: ContextsFile, name: string): void {
  if (contexts.has(name)) return;
  const message = `there is no context ${JSON.stringify(name)}`;
  throw new CommandFailure({ code: "not-found", message, next: "muster context ls lists them" });
}

export async function warnIfOverridden(
  { env, console }: CliContext,
  flags: { readonly json?: true },
): Promise<void> {
  const variable = ["MUSTER_HOST", "MUSTER_CONTEXT", "MUSTER_SOCKET", "MUSTER_DATA_DIR"].find(
    (name) => env[name],
  );
  if (variable !== undefined && flags.json !== true)
    await console.writeError(`note: $${variable} is set and overrides the current context\n`);
}
