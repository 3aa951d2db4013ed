/** The steps of `node add` that make one machine a live member of an existing fleet. */
import { CommandFailure } from "../../../../client/failures.ts";
import type { MusterClient } from "../../../../client/muster-client.ts";
import { poll } from "../../../../client/waiting/wait.ts";
import { noOverlayTaint } from "../../../../model/fleet/labels-and-taints.ts";
import { shortId } from "../../../../model/ids.ts";
import { newInviteId } from "../../../../node/identity/invite.ts";
import type { FleetConnection } from "./fleet-connection.ts";
import { inviteIdPath } from "./machine-state.ts";
import { prepareMachine, type AddOptions, type Machine } from "./prepare-machine.ts";
import { RemoteAgent, type AgentStatus } from "./remote-agent.ts";

/** An entry in the output of `--json`. */
export interface AddedNode {
  readonly host: string;
  readonly id: string;
  readonly name: string;
  readonly result: "created" | "joined" | "started" | "unchanged";
}

const aliveTimeoutMs = 60_000;
/** How long a node behind NAT may take for its first WireGuard handshake before the user gets a warning. */
const overlayWaitMs = 15_000;
export const retryHint = "fix the cause, and run the command again";

export async function joinMachine(
  machine: Machine,
  fleet: FleetConnection,
  options: AddOptions,
): Promise<AddedNode> {
  const { member, shell } = machine;
  const own = (await fleet.client.status()).fleet;
  if (member !== undefined && member.fleet !== own)
    throw new CommandFailure({
      code: "conflict",
      message: `${shell.host.url} is a member of the fleet ${member.fleet}, and this fleet is ${own}; nothing was changed`,
      next: `to remove the machine from its fleet, run: ${shell.hint("muster down --forget")}`,
    });
  await revokeLastInvite(machine, fleet.client);
  const added =
    member === undefined
      ? await joinWithInvite(machine, fleet, options)
      : await resumeMember(machine, fleet.client, options);
  await untilAlive(fleet.client, machine, added, options);
  return added;
}

async function revokeLastInvite({ lastInviteId, report }: Machine, client: MusterClient): Promise<void> {
  if (lastInviteId === undefined) return;
  if (!(await client.invites()).invites.some(({ id }) => id === lastInviteId)) return;
  await client.revokeInvite(lastInviteId);
  await report("revoked the invite of an earlier attempt");
}

export function addedNode(
  { shell }: Machine,
  { id, name }: Pick<AgentStatus, "id" | "name">,
  result: AddedNode["result"],
): AddedNode {
  return { host: shell.host.url, id, name, result };
}

/** Starts a member's agent unless it is running. */
export async function resumeMember(
  machine: Machine,
  client: MusterClient | undefined,
  options: AddOptions,
): Promise<AddedNode> {
  const { shell, program, member, report } = machine;
  const listed = member && (await client?.nodes({ node: member.id }))?.find(({ id }) => id === member.id);
  // The fleet lists a stopped agent as alive for a while, so the machine's own answer is preferred.
  const alive = listed?.status === "alive" ? listed : undefined;
  const running = program === undefined ? alive : await new RemoteAgent(shell, program, options.up).status();
  if (running !== undefined) {
    if (options.up.words.length > 0 || options.binaries.areExplicit)
      await report("the agent is already running, and keeps its binary and flags");
    return addedNode(machine, running, "unchanged");
  }
  const agent = await prepareMachine(machine, options);
  const name = (await agent.settings()).get("name");
  const keepsName = listed !== undefined && name?.from === "default";
  if (client && !keepsName && name?.value !== listed?.name)
    await refuseTakenName(machine, name?.value, client);
  await report("starting the agent");
  const flags = keepsName ? ["--name", listed.name] : [];
  return addedNode(machine, await agent.start(machine, { flags, next: retryHint }), "started");
}

async function joinWithInvite(
  machine: Machine,
  fleet: FleetConnection,
  options: AddOptions,
): Promise<AddedNode> {
  const { values } = options.up;
  await refuseTakenName(machine, values.get("--name"), fleet.client);
  const agent = await prepareMachine(machine, options);
  await refuseTakenName(machine, (await agent.settings()).get("name")?.value, fleet.client);
  const id = newInviteId();
  await machine.shell.run(`echo ${id} >${inviteIdPath}`);
  return fleet.withInvite(id, async ({ token, join }) => {
    const addresses = values.get("--join") ?? join.join(",");
    await machine.report(`joining through ${addresses}`);
    const status = await agent.start(machine, {
      token,
      flags: values.has("--join") ? [] : ["--join", addresses],
      next: `${retryHint}; if the machine cannot reach ${addresses}, open that port, or set that member's public address with --advertise`,
    });
    return addedNode(machine, status, "joined");
  });
}

/** Agents accept a duplicate name, but the fleet then lists one of the nodes under another name. */
async function refuseTakenName(
  { shell }: Machine,
  name: string | undefined,
  client: MusterClient,
): Promise<void> {
  const nodes = name === undefined ? [] : await client.nodes({ node: name });
  const holder = nodes.find((node) => node.name === name && node.status !== "left");
  if (holder === undefined) return;
  const id = shortId(holder.id);
  const forget =
    holder.status === "dead" ? `; or, if that node is gone for good, run muster node forget ${id}` : "";
  throw new CommandFailure({
    code: "conflict",
    message: `${shell.host.url} would be named ${name}, but the node ${id} (${holder.status}) has that name`,
    next: `choose another name by appending -- --name NAME${forget}`,
  });
}

async function untilAlive(
  client: MusterClient,
  { shell, report }: Machine,
  { id, name }: AddedNode,
  { context }: AddOptions,
): Promise<void> {
  const subject = {
    name: `the agent of ${name}`,
    lacks: "runs, but is not alive in the fleet",
    next: `check the firewalls between the machines; ${shell.hint("muster status")} shows whether the fleet refuses the node`,
  };
  const overlayDeadline = performance.now() + overlayWaitMs;
  const { isTainted } = await poll(
    subject,
    { timeoutMs: aliveTimeoutMs, signal: context.console.interrupted },
    async () => {
      const node = (await client.listNodes({ node: id })).nodes.find((one) => one.id === id);
      const isTainted = node?.taints?.includes(noOverlayTaint) === true;
      const isDone = node?.status === "alive" && (!isTainted || performance.now() > overlayDeadline);
      return {
        state: `the node is ${node?.status ?? "not listed"}`,
        done: isDone ? { isTainted } : undefined,
      };
    },
  );
  if (isTainted)
    await report(
      `warning: the node is behind NAT, and takes no replicas until WireGuard connects it (taint ${noOverlayTaint}); muster net shows the cause`,
    );
}
