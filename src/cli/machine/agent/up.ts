import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import type { RunningNode } from "../../../node/compose.ts";
import { claimDataDirectory, hasIdentity } from "../../../node/data-directory.ts";
import { accessToken } from "../../../server/access-token.ts";
import { noUsersDirectory } from "../../../api/socket-names.ts";
import type { Api } from "../../../server/server.ts";
import { checkSocketPath, isListening } from "../../../server/socket-file.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import type { RestoredFleet } from "../../../backup/restored-fleet.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { shortId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { CliContext } from "../../terminal/console.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { readSetting } from "../../terminal/input.ts";
import { listenAddressOf } from "../../terminal/flags.ts";
import { dataDirectoryOf, show, socketOf, type AgentFlags, type Program } from "../../root.ts";
import { startDetached } from "./detach.ts";
import { registerHaltUnit } from "../systemd/halt-unit.ts";
import { restorable } from "../backup/restore.ts";
import { startupLines } from "../status.ts";
import { environmentConfig, flagsConfig, type FlagTexts, type UpConfig } from "./up-config.ts";
import { declareUp, defaultConfigPath } from "./up-flags.ts";
import { parseUpConfig } from "./up-file.ts";
import {
  defaultLayer,
  formatSettings,
  mergeLayers,
  nodeOptions,
  shownSettings,
  withInvite,
  type Settings,
} from "./up-settings.ts";

/** Grace period for in-flight requests when the agent stops. */
const apiGraceMs = 1000;
/**
 * The umask of the agent and its children, regardless of the caller's umask. Container users must be able to
 * traverse directories that OCI runtimes create.
 */
const fileMask = 0o022;

interface UpFlags extends AgentFlags {
  readonly json?: true;
  readonly config?: string;
  readonly restore?: string;
  readonly passphraseFile?: string;
  readonly partial?: true;
}

export function registerUp(program: Program, context: CliContext): void {
  const { command, texts } = declareUp(program);
  command.action(async (options, command) => {
    const globalFlags = command.optsWithGlobals();
    const settings = await settingsOf(globalFlags, Object.fromEntries(texts), context);
    if (options.showConfig === true) {
      await show(context, globalFlags, shownSettings(settings), formatSettings);
      return;
    }
    await start(globalFlags, settings, options.detach === true, context);
  });
}

async function start(
  globalFlags: UpFlags,
  settings: Settings,
  isDetached: boolean,
  context: CliContext,
): Promise<void> {
  const socketPath = socketOf(globalFlags, context);
  checkSocketPath(socketPath);
  if (await isListening(socketPath)) throw await socketInUseError(socketPath);
  if (process.getuid?.() !== 0)
    throw new ProblemError({
      code: "unsupported",
      message: "the agent needs root to create namespaces, mounts and cgroups",
      next: "start it as root, for example with sudo",
    });
  const dataDirectory = dataDirectoryOf(globalFlags, context);
  const restored = await restoredFleet(globalFlags, settings, dataDirectory, context);
  claimDataDirectory(dataDirectory);
  const isMember = hasIdentity(dataDirectory);
  const { config, origins } = settings;
  const ignoredFlags = [
    origins.get("invite") === "flag" ? "--invite" : "",
    origins.get("inviteFile") === "flag" ? "--invite-file" : "",
  ].filter((name) => name !== "");
  if (isMember && ignoredFlags.length > 0)
    await context.console.writeError(
      `note: this machine is already a member of a fleet (${dataDirectory}); ${ignoredFlags.join(" and ")} ${ignoredFlags.length === 1 ? "is" : "are"} ignored, unless the fleet's keys changed while it was offline\n`,
    );
  if (isDetached) {
    const invite = origins.get("invite") === "flag" ? config.invite : undefined;
    await startDetached(context, { ...globalFlags, ...omitUndefined({ invite }) }, socketPath);
  } else await serve(context, globalFlags, socketPath, { config, isMember, restored });
}

/** Returns the backup to restore, if any. The backup is validated before anything on this machine changes. */
async function restoredFleet(
  flags: UpFlags,
  { origins }: Settings,
  dataDirectory: string,
  context: CliContext,
): Promise<RestoredFleet | undefined> {
  const { restore, passphraseFile, partial } = flags;
  if (restore === undefined) {
    if ((passphraseFile ?? partial) === undefined) return undefined;
    throw usageFailure(
      `${partial ? "--partial" : "--passphrase-file"} requires a backup to restore`,
      "specify the backup with --restore",
    );
  }
  if ((["join", "invite", "inviteFile"] as const).some((name) => origins.get(name) === "flag"))
    throw usageFailure(
      "--restore cannot be used with --join, --invite or --invite-file: a machine either restores a fleet or joins one",
      "restore on the first machine, then join the others to it",
    );
  return restorable(restore, flags, dataDirectory, context);
}

/** Returns the error for a socket that is in use, identifying the agent on it if possible. */
async function socketInUseError(socketPath: string): Promise<ProblemError> {
  const holder = await new MusterClient(socketPath).status().then(
    ({ name, pid, uptimeMs }) =>
      ` (${name}, pid ${pid}, since ${new Date(Date.now() - uptimeMs).toISOString().replace(/\.\d+Z$/, "Z")})`,
    () => undefined,
  );
  if (holder === undefined) {
    // A socket in a custom location has no pid file next to it.
    const pid = await readFile(join(dirname(socketPath), "muster.pid"), "utf8").then(
      (text) => ` (pid ${text.trim()})`,
      () => "",
    );
    return new ProblemError({
      code: "conflict",
      message: `an agent${pid} holds ${socketPath} but does not respond`,
      next: "kill that process; its containers keep running, and the next agent adopts them",
    });
  }
  return new ProblemError({
    code: "conflict",
    message: `an agent is already running on ${socketPath}${holder}`,
    next: "check it with muster status; a second agent needs its own --data-dir",
  });
}

/** Merges the settings in ascending precedence: defaults, file, environment, flags. */
export async function settingsOf(
  globalFlags: { readonly config?: string },
  flags: FlagTexts,
  context: CliContext,
): Promise<Settings> {
  const environment = environmentConfig(context.env);
  if (!environment.ok) throw new ProblemError(environment.error);
  const flagged = flagsConfig(flags);
  if (!flagged.ok) throw new ProblemError(flagged.error);
  const file = globalFlags.config ?? (context.env["MUSTER_CONFIG"] || undefined);
  return mergeLayers([
    defaultLayer(),
    ...(file === undefined && !existsSync(defaultConfigPath)
      ? []
      : [{ name: file ?? defaultConfigPath, config: await readConfig(file ?? defaultConfigPath, context) }]),
    { name: "environment", config: environment.value },
    { name: "flag", config: flagged.value },
  ]);
}

async function readConfig(path: string, { console }: CliContext): Promise<UpConfig> {
  const messageFields = { what: "the configuration file", next: "specify another file with --config" };
  const bytes = await readSetting(path, messageFields, console.interrupted);
  if (bytes.length === 0) return {};
  const config = parseUpConfig(bytes, path);
  if (!config.ok) throw new ProblemError(config.error);
  return config.value;
}

interface Start {
  readonly config: UpConfig;
  readonly isMember: boolean;
  /** The fleet that this machine restores from a backup. */
  readonly restored: RestoredFleet | undefined;
}

/** Runs the agent until it is stopped. The node's containers keep running afterwards. */
async function serve(
  context: CliContext,
  globalFlags: UpFlags,
  socketPath: string,
  { config, isMember, restored }: Start,
): Promise<void> {
  process.umask(fileMask);
  // The agent's modules are loaded lazily. No other command needs them, and loading them from source, as in
  // an npm installation, takes 0.2 s of CPU time.
  const { startNode } = await import("../../../node/compose.ts");
  const { createApi } = await import("../../../server/server.ts");
  const { apiPort, metricsListen, peopleDir: usersDir = noUsersDirectory } = config;
  const openApi = async ({ api, logger }: RunningNode): Promise<Api> => {
    const token = apiPort === undefined ? "" : accessToken(join(dataDirectory, "api-token"));
    return createApi(api, {
      socketPath,
      programs: { directory: join(dataDirectory, "sockets"), logger },
      ...(apiPort === undefined ? {} : { loopback: { hostname: "127.0.0.1", port: apiPort, token } }),
      ...(metricsListen === undefined ? {} : { metrics: listenAddressOf(metricsListen) }),
      ...(usersDir === noUsersDirectory ? {} : { users: { directory: usersDir, logger } }),
    });
  };
  const dataDirectory = dataDirectoryOf(globalFlags, context);
  const started = await withInvite(startConfig(config, isMember, restored), context.console.interrupted);
  const node = await startNode(nodeOptions(started, dataDirectory), restored);
  const api = await openApi(node).catch(async (error: unknown) => {
    await node.undo();
    throw error;
  });
  try {
    await show(
      context,
      globalFlags,
      node.api.fleet.status(),
      (status) =>
        `${status.name} (${shortId(status.id)}) is ready; the API is on ${socketPath}\n${startupLines(status)}`,
    );
    await registerHaltUnit(node, { config: started, dataDirectory, socketPath: resolve(socketPath) }).catch(
      (error: unknown) =>
        context.console.writeError(
          `note: could not register the systemd unit that stops containers gracefully at shutdown, so systemd will stop them all at once: ${String(error)}\n`,
        ),
    );
    await Promise.race([node.closed, aborted(context.console.interrupted)]);
    if (context.console.interrupted.aborted) await node.api.fleet.down({ keep: true, force: false });
  } finally {
    await api.close(apiGraceMs).finally(() => node.close());
  }
}

/** Returns the config without the settings that this start does not need. */
function startConfig(config: UpConfig, isMember: boolean, restored: RestoredFleet | undefined): UpConfig {
  // A machine that already belongs to a fleet needs no invite, so do not read the invite file, which may have
  // been deleted.
  const { inviteFile: _used, ...membersConfig } = config;
  if (restored === undefined) return isMember ? membersConfig : config;
  // The first member of a restored fleet has no node to join, regardless of the machine's settings.
  const { invite: _invite, join: _join, ...restoredConfig } = membersConfig;
  return restoredConfig;
}

function aborted(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((done) => signal.addEventListener("abort", () => done(), { once: true }));
}
