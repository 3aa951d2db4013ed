/**
 * Runs restic in the fleet. The container is a one-off run that only waits on its standard input, so the agent kills
 * it when its caller dies. Each command is an `exec`, whose output reaches no log. Notify and pruning ignore one-off runs.
 */
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { attach } from "../../../client/one-off/hook.ts";
import { progressOf } from "../../../client/one-off/progress.ts";
import { randomRunName } from "../../../client/one-off/source-spec.ts";
import { poll, waitUntilGone } from "../../../client/waiting/wait.ts";
import type { ExecSession } from "../../../model/container/exec.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { destinations, type DeploymentSpec, type FileSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import type { NodeId } from "../../../model/ids.ts";
import { snapshotMount } from "../../../model/storage/snapshot-mount.ts";
import type { Instance, Values } from "../../addon.ts";
import { heartbeatMs, leaseScript, leaseSeconds } from "./lease.ts";
import { readResult, type Restic } from "./process.ts";
import { Repository, type RepositoryOptions } from "./repository.ts";
import { parseSftpAddress, sftpLoginOf, type SftpLogin } from "./sftp.ts";
import { isUpgraded } from "../../../client/earlier-release.ts";

export interface RepositoryAccess {
  readonly self: Instance;
  readonly values: Values;
  /** The add-on's secret files. An operator may pass on sealed content without reading it. */
  readonly files: readonly FileSpec[];
}

export interface ContainerOptions extends RepositoryOptions {
  readonly node?: NodeId;
  /** With `liveVolumes`, the ID is that of an upload, which has one mount for each volume. */
  readonly snapshot?: {
    readonly id: string;
    readonly readOnly: boolean;
    readonly liveVolumes?: readonly string[];
  };
}

const ownerLabel = "muster.backup-controller";
const dataDirectory = "/data";
const caPath = "/run/backup-ca.pem";
const sshPaths = { key: "/run/secrets/ssh-key", knownHosts: "/run/backup-known-hosts" };
/** Includes the pull of the image. */
const startMs = 600_000;

/** Exports each line of the file `$0` without evaluating it, and starts restic with the other arguments. */
export const launchScript =
  'if [ -f "$0" ]; then while IFS= read -r line || [ -n "$line" ]; do export "$line"; done < "$0"; fi; exec restic "$@"';

/** Before 0.17, `dump` can write only to its standard output. */
const scriptFor = ([name]: readonly string[]): string =>
  name === "dump" ? `${launchScript} >/dev/null` : launchScript;

/** Starts a container for `work`, and removes it afterwards. */
export async function withRepository<T>(
  client: MusterClient,
  access: RepositoryAccess,
  options: ContainerOptions,
  work: (repository: Repository) => Promise<T>,
): Promise<T> {
  const { signal, runs } = options;
  const spec = await specOf(client, access, options);
  const flags = [
    ...(access.values["ca"] === undefined ? [] : [`--cacert=${caPath}`]),
    ...(loginOf(access.values)?.flags ?? []),
  ];
  let main: ExecSession | undefined;
  const kill = (): void => main?.kill();
  signal.addEventListener("abort", kill);
  const beat = (): void => void (signal.aborted || main?.write(Buffer.from("\n")).catch(() => undefined));
  const heartbeats = runs && setInterval(beat, heartbeatMs);
  let unfinished = 0;
  runs?.begin();
  try {
    await client.declare(spec, { createOnly: true });
    const subject = { name: "the restic container", lacks: "has not started", next: "check restic-image=" };
    await poll(subject, { timeoutMs: startMs, signal }, async () => {
      const { replica, state } = await progressOf(client, spec, { hasBegun: false });
      if (replica?.phase === "completed")
        throw new CommandFailure({
          code: "failed",
          message: `${subject.name} has ended: ${replica.message ?? state}`,
        });
      if (replica?.phase === "starting") main ??= await attach(client, spec);
      return { done: replica?.phase === "running" || undefined, state };
    });
    const exec = async (args: readonly string[], idleMs: number, retriesMax?: number) => {
      signal.throwIfAborted();
      unfinished++;
      const result = await readResult(await client.exec(spec, {}, { args, env: [] }), idleMs, retriesMax);
      if (result.exitCode !== undefined) unfinished--;
      signal.throwIfAborted();
      return result;
    };
    const restic: Restic = (command, ...limits) =>
      exec(["sh", "-c", scriptFor(command), "/run/secrets/keys", ...command, ...flags], ...limits);
    return await work(new Repository(restic, dataDirectory, options, (args) => exec(args, startMs)));
  } finally {
    signal.removeEventListener("abort", kill);
    clearInterval(heartbeats);
    kill();
    runs?.end({ isLost: unfinished > 0 });
    // If the removal fails, the run's leader deletes the run after an hour.
    await removeRun(client.uninterrupted(), spec).catch(() => undefined);
  }
}

/** Removes the runs of earlier controllers. A run that remains does no harm, because its lease ends. */
export async function removeLeftoverRuns(client: MusterClient, self: Instance): Promise<void> {
  for (const { spec, status } of (await client.deployments(self.namespace)).filter(isKnown))
    if (
      status === "active" &&
      spec.template.oneOff !== undefined &&
      spec.template.labels[ownerLabel] === self.name
    )
      await removeRun(client, spec).catch(() => undefined);
}

async function removeRun(client: MusterClient, run: DeploymentSpec): Promise<void> {
  const options = { timeoutMs: 30_000, signal: new AbortController().signal };
  await waitUntilGone(client, run, await client.delete(run), options);
}

/** Returns undefined unless the repository is on an SFTP server. */
function loginOf({ repository = "", "host-key": hostKey = "" }: Values): SftpLogin | undefined {
  const server = parseSftpAddress(repository);
  return server.ok ? sftpLoginOf(server.value, hostKey, sshPaths) : undefined;
}

async function specOf(
  client: MusterClient,
  { self, values, files }: RepositoryAccess,
  { node: wanted, snapshot, runs }: ContainerOptions,
): Promise<DeploymentSpec> {
  const node = wanted ?? (await client.status()).id;
  const {
    taints = [],
    warnings = [],
    condition,
  } = (await client.nodes({ node })).find(({ id }) => id === node) ?? {};
  // A full disk on the controller's node must not stop the backups of other nodes.
  const isHealthy =
    condition === undefined && !warnings.some(({ kind }) => kind === "space" || kind === "inodes");
  const isPinned = snapshot !== undefined || (runs !== undefined && isHealthy);
  const login = loginOf(values);
  // The repository may be on a machine, and a cloud's storage may use the machine's identity.
  const reach = /^(s3|azure):/.test(values["repository"] ?? "") ? destinations : (["machines"] as const);
  const template = singleContainer(
    {
      image: values["restic-image"] ?? "",
      entrypoint: ["sh", "-c", ...(runs ? [leaseScript, String(leaseSeconds)] : ["read -r line"])],
      command: [],
      stdin: true,
      stopSignal: "SIGKILL",
      // Only root can read every file and restore its owner.
      user: "0:0",
      // A repair writes copies of the damaged packs to its working directory.
      workingDirectory: "/tmp",
      env: {
        RESTIC_REPOSITORY: values["repository"] ?? "",
        RESTIC_PASSWORD_FILE: "/run/secrets/password",
        RESTIC_CACHE_DIR: "/tmp/cache",
        RESTIC_PROGRESS_FPS: "0.1",
        TZ: "UTC",
      },
      files: [
        // ssh refuses a private key that other users can read.
        ...files.map((file) => (file.path === sshPaths.key ? { ...file, mode: 0o400 } : file)),
        ...(login === undefined
          ? []
          : [{ path: sshPaths.knownHosts, content: login.knownHosts, mode: 0o444 }]),
        ...(values["ca"] === undefined ? [] : [{ path: caPath, content: values["ca"], mode: 0o444 }]),
      ],
      mounts:
        snapshot === undefined
          ? []
          : (snapshot.liveVolumes?.map((volume) => `${dataDirectory}/${volume}`) ?? [dataDirectory]).map(
              (target) => snapshotMount(snapshot.id, target, snapshot.readOnly),
            ),
    },
    {
      oneOff: {},
      restart: "never",
      // With `api`, only operators may enter or change the container, which has the repository's keys.
      api: "self",
      ...((await isUpgraded(client)) && { reach }),
      labels: { "muster.backup": self.name, ...(runs && { [ownerLabel]: self.name }) },
      ...(runs && { hostname: runs.hostname }),
    },
  );
  const place = { [isPinned ? "on" : "prefer"]: [`node=${node}`], tolerate: taints };
  return {
    namespace: self.namespace,
    name: randomRunName(self.name),
    replicas: 1,
    template,
    place,
    private: true,
  };
}
