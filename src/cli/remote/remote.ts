/**
 * The connection of one command to remote machines. The code here checks that the command may run remotely,
 * forwards the agent's socket over ssh, and prints notes about failed hosts.
 */
import { AgentUnreachable } from "../../client/failures.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { formatSshCommand, type Host } from "../../client/ssh/host.ts";
import { SshConnector } from "../../client/ssh/ssh-connector.ts";
import { openForwarding } from "../../client/ssh/forwarding.ts";
import { runRemoteMuster } from "../../client/ssh/remote-muster.ts";
import { logIn } from "../../client/ssh/login.ts";
import { withoutControlChars } from "../../model/sanitize.ts";
import type { CliContext, Remote } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";
import { isHttps, type AnyHost } from "./any-host.ts";
import { needsSshError, httpsRemote } from "./https-remote.ts";
import { ContextFleet } from "./context-fleet.ts";
import { localContext } from "./contexts-file.ts";
import { destinationOf, type AgentFlags, type Destination } from "./destination.ts";
import { FailedHosts } from "./failed-hosts.ts";
import { commandScopeOf } from "../../client/connection/command-scope.ts";

/**
 * Prepares the connection before the command runs. `remote` is undefined for the local agent. Throws
 * CommandFailure if the command cannot run at its destination. Connections are opened on the first request.
 */
export function remoteFor(
  args: readonly string[],
  flags: AgentFlags & { readonly json?: true },
  context: CliContext,
): { readonly remote?: Remote; readonly typed?: string | undefined } {
  const { reach, command } = commandScopeOf(args);
  if (reach === "nobody") {
    const isOfLab = command === "lab" || command === "chaos";
    if (isOfLab && (flags.host !== undefined || (flags.context ?? localContext) !== localContext))
      throw usageFailure(`muster ${command} works only on the local computer`, "remove --host and --context");
    return {};
  }
  const destination = destinationOf(flags, context.env);
  const { hosts, typed } = destination;
  const [first] = hosts;
  if (first === undefined) return { typed };
  if (reach === "here") throw localOnlyError(command, first, destination);
  if (isHttps(first) && (reach === "named-machine" || args[0] === "backup" || args[0] === "doctor"))
    throw needsSshError(command || "backup", first);
  if (reach === "named-machine" && hosts.length > 1)
    throw usageFailure(
      `${command} applies to one machine, but the context ${destination.context} has ${hosts.length} hosts; nothing was changed`,
      `select the machine${typed === undefined ? "" : " instead of using --context"}: ${hosts.map(({ url }) => `--host ${url}`).join(", or ")}`,
    );
  // `muster down` accepts an explicit `--host` or `--context`, but refuses a remote machine that only the
  // current context selects. A script that means to stop the local agent must not remove a remote machine
  // from its fleet by accident.
  if (command === "down" && destination.isCurrent === true)
    throw usageFailure(
      `muster down stops an agent, and ${destination.source} implicitly selects a remote machine; nothing was changed`,
      `select the remote machine explicitly with --host ${first.url}, or this machine with --context ${localContext}`,
    );
  // Completion runs on a key press in the middle of a line, so it must not prompt.
  const mayPrompt = args[0] !== "completion";
  const isQuiet = flags.json === true || !mayPrompt;
  const remoteOptions = { mayPrompt, isQuiet, isOfOne: reach !== "fleet" };
  if (isHttps(first)) return { typed, remote: httpsRemote(first, remoteOptions, context) };
  const machines = hosts.flatMap((host) => (isHttps(host) ? [] : [host]));
  return { typed, remote: sshRemote(machines, destination.context, remoteOptions, context) };
}

function localOnlyError(command: string, host: AnyHost, { source, hosts }: Destination): Error {
  const ssh = hosts.length === 1 && !isHttps(host) ? formatSshCommand(host) : "ssh MACHINE";
  return usageFailure(
    `muster ${command} works only on the local computer, but ${source} selects a remote machine; nothing was changed`,
    `run the command on the remote machine: ${ssh} sudo muster ${command}; or on this computer, with --context ${localContext}`,
  );
}

interface RemoteOptions {
  readonly mayPrompt: boolean;
  /** Whether to suppress notes, because the output is for a script (`--json` or shell completion). */
  readonly isQuiet: boolean;
  /**
   * Whether the command affects only the machine that it reaches, as `image ls` does, instead of the whole
   * fleet.
   */
  readonly isOfOne: boolean;
}

function sshRemote(
  hosts: readonly Host[],
  name: string | undefined,
  { mayPrompt, isQuiet, isOfOne }: RemoteOptions,
  { env, console }: CliContext,
): Remote {
  const ended = new AbortController();
  const signal = AbortSignal.any([console.interrupted, ended.signal]);
  let pendingNotes = Promise.resolve();
  let hasTerminal = true;
  const printLine = (line: string): void => {
    if (!hasTerminal) return;
    pendingNotes = pendingNotes
      .then(() => console.writeError(withoutControlChars(`${line}\n`)))
      .catch(() => {});
  };
  const note = isQuiet ? () => {} : printLine;
  const hasOthers = hosts.length > 1;
  const failedHosts = hasOthers ? new FailedHosts(env) : undefined;
  const fleet = hasOthers && name !== undefined ? new ContextFleet(env, name) : undefined;
  const options = { env, signal, mayPrompt, hasOthers, report: note };
  const connector = new SshConnector(failedHosts?.inOrder(hosts) ?? hosts, {
    staysWithFirst: isOfOne,
    async openForwarding(host) {
      const forwarding = await openForwarding(host, options);
      const problem = fleet?.refusalOf(forwarding);
      if (problem === undefined) return forwarding;
      await forwarding.close();
      throw new AgentUnreachable(problem);
    },
    onFailure(url) {
      // Ctrl-C also kills ssh, which is not a failure of the host.
      if (!signal.aborted) failedHosts?.failed(url);
    },
    onOpen(url, passed) {
      failedHosts?.succeeded(url);
      for (const { message } of passed) note(`note: ${message}; continuing with ${url}`);
      if (isOfOne && hasOthers)
        printLine(`note: this applies to ${url}, one of the machines of ${name}; select another with --host`);
    },
  });
  return {
    client: new MusterClient(connector, console.interrupted),
    async run(command) {
      const [only] = hosts;
      if (only === undefined || hasOthers || connector.isOpen) {
        const forwarding = await connector.open();
        return runRemoteMuster(forwarding, forwarding.far, command);
      }
      // With a single host, there is no need to find a machine whose agent responds. Log in without
      // forwarding the socket, so that the remote command also works while the agent is down.
      const login = await logIn(only, options);
      return runRemoteMuster(login, only, command).finally(() => login.close());
    },
    isOpen: () => connector.isOpen,
    keepOffTerminal() {
      hasTerminal = false;
      options.mayPrompt = false;
    },
    async close() {
      ended.abort();
      await Promise.all([connector.close(), pendingNotes]);
    },
  };
}
