/** `node add --new-fleet`: creates a fleet on a machine, and a context through which this computer reaches it. */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { CommandFailure } from "../../../../client/failures.ts";
import type { Host } from "../../../../client/ssh/host.ts";
import { ContextFleet } from "../../../remote/context-fleet.ts";
import {
  contextNamePattern,
  ContextsFile,
  localContext,
  replaceFile,
  userFile,
} from "../../../remote/contexts-file.ts";
import { usageFailure } from "../../../terminal/failure.ts";
import { addedNode, resumeMember, retryHint, type AddedNode } from "./join-machine.ts";
import { prepareMachine, withMachine, type AddOptions, type Machine } from "./prepare-machine.ts";
import { RemoteAgent } from "./remote-agent.ts";

export async function createFleet(host: Host, name: string, options: AddOptions): Promise<AddedNode> {
  const { env } = options.context;
  if (!contextNamePattern.test(name) || name === localContext)
    throw usageFailure(
      `${JSON.stringify(name)} is not a valid context name`,
      `use at most 63 letters, digits, '_', '.' or '-', and not the name ${localContext}`,
    );
  // This file names the host until the context is saved, so that a repeated command recognizes its own fleet.
  const pendingPath = userFile(env, "state", `new-fleets/${name}`);
  if (pendingPath === undefined) throw usageFailure("--new-fleet saves a context, but $HOME is not set");
  const isPending = existsSync(pendingPath) && readFileSync(pendingPath, "utf8") === host.url;
  const saved = new ContextsFile(env).contexts.get(name);
  if (saved?.some(({ url }) => url === host.url) === false) throw contextExists(name);
  return withMachine(host, options, async (machine) => {
    const { member, shell, user, report } = machine;
    if (member === undefined && saved !== undefined) throw contextExists(name);
    if (member !== undefined && saved === undefined && !isPending)
      throw new CommandFailure({
        code: "conflict",
        message: `${host.url} is already a member of the fleet ${member.fleet}; nothing was changed`,
        next: `use that fleet with muster context add ${name} ${host.url}; or leave it with: ${shell.hint("muster down --forget")}`,
      });
    const added =
      member === undefined
        ? await startFirstAgent(machine, pendingPath, options)
        : await resumeMember(machine, undefined, options);
    if (saved === undefined && shell.usesSudo) {
      const { program = "/usr/local/bin/muster" } = machine;
      await new RemoteAgent(shell, program, options.up).grantOperator(user);
      await report(`the account ${user} has the operator role on all machines of the fleet`);
    }
    const file = new ContextsFile(env);
    if (saved === undefined) {
      file.add(name, [host]);
      new ContextFleet(env, name).forget();
    }
    file.use(name);
    rmSync(pendingPath, { force: true });
    await report(`the current context is ${name}, which connects to this machine`);
    return added;
  });
}

async function startFirstAgent(
  machine: Machine,
  pendingPath: string,
  options: AddOptions,
): Promise<AddedNode> {
  const { url } = machine.shell.host;
  const agent = await prepareMachine(machine, options);
  const settings = await agent.settings();
  for (const name of ["join", "invite", "inviteFile"]) {
    const setting = settings.get(name);
    if (setting?.value)
      throw usageFailure(
        `${url} cannot create a fleet, because it has the setting ${name} (${setting.from})`,
        "remove that setting, or --new-fleet",
      );
  }
  replaceFile(pendingPath, url);
  return addedNode(machine, await agent.start(machine, { flags: [], next: retryHint }), "created");
}

function contextExists(name: string): CommandFailure {
  return new CommandFailure({
    code: "already-exists",
    message: `the context ${name} already exists for another fleet; nothing was changed`,
    next: `to join that fleet, remove --new-fleet; otherwise add --context-name NAME, or run muster context rm ${name}`,
  });
}
