/** The life cycle of containers in Docker. */
import { existsSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { isErrno, readIfExists } from "../../../linux/files.ts";
import { defined } from "../../../model/assert.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import {
  idLabel,
  labelsOf,
  nameInDaemon,
  ownerLabel,
  ownerOf,
  type Daemon,
  type DaemonOptions,
} from "../daemon/daemon.ts";
import { endRelay, relayPid } from "../daemon/relay.ts";
import { killCgroup } from "../monitored/cgroups/cgroups.ts";
import type { HostState, MonitoredContainer, NewContainer } from "../monitored/container-kind.ts";
import { badSpec, describeFailure } from "../monitored/runtime-failure.ts";
import type { RuntimeFeatures } from "../oci/make-bundle.ts";
import { dockerIdPattern, dockerScope, dockerSlice } from "./cgroup-names.ts";
import { DockerError, ignoreNotFound, type DockerClient } from "./client.ts";
import { containerConfig, readConfig } from "./container-config.ts";
import { DockerImages } from "./images.ts";
import { copyLog, type LogSource } from "./log-copy.ts";
import { helperConfig, untilJoined } from "./namespace-helper.ts";
import { execInDocker } from "./sessions.ts";

const infoSchema = v.object({ CgroupDriver: v.string(), Driver: v.string() });
const createdSchema = v.object({ Id: v.pipe(v.string(), v.regex(dockerIdPattern)) });
const listSchema = v.array(v.object({ Id: v.string(), Labels: v.record(v.string(), v.string()) }));
export const inspectSchema = v.object({
  State: v.object({ Status: v.string(), Pid: v.number(), OOMKilled: v.boolean() }),
  Config: v.object({ Tty: v.boolean(), StdinOnce: v.boolean() }),
});

/** Returns a container's path in Docker's API. Docker's ID, unlike the name, survives `docker rename`. */
export function apiPathOf({ paths }: Pick<MonitoredContainer, "paths">): string {
  return `/containers/${defined(readIfExists(join(paths.directory, "docker-id")), "a created container has an ID in Docker")}`;
}

export class DockerDaemon implements Daemon {
  readonly name = "Docker";
  readonly createsProcess = false;
  readonly #host: HostState;
  readonly #client: DockerClient;
  readonly #clock: Clock;
  readonly #options: DaemonOptions;
  readonly #images: DockerImages;

  constructor(host: HostState, client: DockerClient, clock: Clock, options: DaemonOptions) {
    this.#host = host;
    this.#client = client;
    this.#clock = clock;
    this.#options = options;
    this.#images = new DockerImages(client, options);
  }

  features({ id, userNamespace }: ContainerSpec): RuntimeFeatures {
    if (userNamespace === true) throw badSpec(id, "Docker cannot give a container its own user namespace");
    return {
      name: "docker",
      sharesKernel: true,
      canShareMounts: true,
      knowsRecursiveReadOnly: true,
      unknownCapabilities: [],
    };
  }

  hasVisibleProcess(): boolean {
    return true;
  }

  async create(container: NewContainer): Promise<undefined> {
    const { id, spec, paths, cgroup } = container;
    const { CgroupDriver, Driver } = await this.#client.json(infoSchema, "GET", "/info");
    if (CgroupDriver === "none")
      throw badSpec(id, "Docker runs without cgroups: use a Docker that runs as root");
    if ((spec.ephemeralBytes ?? 0) > 0 && !Driver.startsWith("overlay"))
      throw badSpec(id, `a disk limit needs an overlay storage driver in Docker, which uses ${Driver}`);
    const isSystemd = CgroupDriver === "systemd";
    const config = readConfig(paths.config);
    const shared = { labels: labelsOf(this.#options, id), cgroupParent: isSystemd ? dockerSlice : cgroup };
    const image = await this.#images.of(container);
    const helper = await this.#create(
      id,
      this.#helperName(id),
      helperConfig(config, spec, { ...shared, image: await this.#images.empty() }),
    );
    const logBytes = Math.max(spec.logs?.fileBytes ?? 0, this.#options.logBytesMax);
    const settings = { ...shared, image, helper, logBytes, apiVersion: await this.#client.version() };
    const dockerId = await this.#create(id, this.#name(id), containerConfig(container, config, settings));
    writeFileSync(join(paths.directory, "docker-id"), dockerId);
    this.#recordCgroup(container, dockerId, isSystemd);
    return undefined;
  }

  async start(container: MonitoredContainer): Promise<number | undefined> {
    const path = apiPathOf(container);
    const helper = `/containers/${this.#helperName(container.id)}`;
    try {
      if ((await this.#state(path)).Status === "created") {
        await this.#client.call("POST", `${helper}/start`);
        await untilJoined((await this.#state(helper)).Pid, readConfig(container.paths.config), this.#clock);
        await this.#client.call("POST", `${path}/start`);
      }
      await this.#client.call("DELETE", `${helper}?force=1`).catch(ignoreNotFound);
    } catch (error) {
      if (!(error instanceof DockerError)) throw error;
      const detail = error.message.replace(/^.*OCI runtime \w+ failed: /, "").replace(/: unknown$/, "");
      throw describeFailure(container.id, "start", detail);
    }
    const { Pid } = await this.#state(path);
    if (Pid === 0) return undefined;
    linkWritableLayer(container, Pid);
    return Pid;
  }

  /** Ends a container that has not started. */
  async signal({ paths, cgroup }: MonitoredContainer, signal: number): Promise<void> {
    if (existsSync(paths.started)) return;
    killCgroup(this.#host.tree, cgroup);
    endRelay(paths, 128 + signal);
  }

  async wait(container: MonitoredContainer, signal: AbortSignal): Promise<number | undefined> {
    const log = logOf(container);
    const exited = new AbortController();
    const following = this.#followLog(log, AbortSignal.any([signal, exited.signal]));
    const result = await this.#client
      .json(v.object({ StatusCode: v.number() }), "POST", `${log.path}/wait`, { signal })
      .catch(ignoreNotFound)
      .finally(() => {
        exited.abort();
        return following;
      });
    return result?.StatusCode;
  }

  async drain(container: MonitoredContainer, signal: AbortSignal): Promise<void> {
    const log = logOf(container);
    // Docker has already removed the cgroup, with its count of OOM kills.
    if ((await this.#state(log.path)).OOMKilled) writeFileSync(join(log.directory, "oom"), "");
    await copyLog(this.#client, { ...log, follow: false, signal });
  }

  exec(container: MonitoredContainer, request: ExecRequest): Promise<ExecSession> {
    return execInDocker(
      { client: this.#client, clock: this.#clock },
      container,
      apiPathOf(container),
      request,
    );
  }

  async remove(id: string): Promise<void> {
    const signal = AbortSignal.timeout(this.#options.graceMs);
    for (const { Id } of await this.#list([`${idLabel}=${id}`], signal))
      await this.#client.call("DELETE", `/containers/${Id}?force=1`, { signal }).catch(ignoreNotFound);
  }

  async ids(): Promise<readonly string[]> {
    const containers = await this.#list([], AbortSignal.timeout(this.#options.graceMs));
    return containers.flatMap(({ Labels }) => Labels[idLabel] ?? []);
  }

  diskDirectories(container: MonitoredContainer): readonly string[] {
    return [`${layerLink(container)}/.`];
  }

  prune(): Promise<void> {
    return this.#images.prune(AbortSignal.timeout(this.#options.graceMs));
  }

  /** Copies output until `signal` aborts. Docker can end a log stream early, for example at a rotation. */
  async #followLog(log: LogSource, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await copyLog(this.#client, { ...log, follow: true, signal }).catch(() => undefined);
      await pause(this.#clock, this.#options.retryMs, signal);
    }
  }

  /** Replaces the cgroup in the container's metadata by the one that Docker will create (cgroup-names.ts). */
  #recordCgroup({ paths, cgroup }: NewContainer, dockerId: string, isSystemd: boolean): void {
    const { metas, tree } = this.#host;
    const child = `${cgroup}/${dockerId}`;
    const meta = {
      ...defined(metas.read(paths), "an open bundle has metadata"),
      cgroup: isSystemd ? dockerScope(dockerId) : child,
    };
    writeFileSync(`${paths.meta}.new`, JSON.stringify(meta));
    renameSync(`${paths.meta}.new`, paths.meta);
    metas.add(paths, meta);
    if (!isSystemd) return;
    const directory = `${defined(tree.unified ?? tree.controllers.get("pids"), "systemd mounts cgroups")}${child}`;
    mkdirSync(directory, { recursive: true });
    writeFileSync(`${directory}/cgroup.procs`, String(relayPid(paths)));
  }

  async #create(id: string, name: string, body: object): Promise<string> {
    try {
      return (await this.#client.json(createdSchema, "POST", `/containers/create?name=${name}`, { body })).Id;
    } catch (error) {
      const isRefused = error instanceof DockerError && error.status === 400;
      throw isRefused ? badSpec(id, `Docker refuses the container: ${error.message}`) : error;
    }
  }

  #list(labels: readonly string[], signal: AbortSignal): Promise<v.InferOutput<typeof listSchema>> {
    const filters = JSON.stringify({ label: [`${ownerLabel}=${ownerOf(this.#options)}`, ...labels] });
    return this.#client.json(
      listSchema,
      "GET",
      `/containers/json?all=1&filters=${encodeURIComponent(filters)}`,
      { signal },
    );
  }

  async #state(path: string): Promise<v.InferOutput<typeof inspectSchema>["State"]> {
    return (await this.#client.json(inspectSchema, "GET", `${path}/json`)).State;
  }

  #name(id: string): string {
    return `muster-${nameInDaemon(this.#options, id)}`;
  }

  #helperName(id: string): string {
    return `${this.#name(id)}-helper`;
  }
}

function logOf({ paths }: MonitoredContainer): LogSource {
  return {
    path: apiPathOf({ paths }),
    directory: paths.directory,
    terminal: readConfig(paths.config).process.terminal,
  };
}

function layerLink({ paths }: MonitoredContainer): string {
  return join(paths.directory, "docker-layer");
}

/** Links to the container's writable layer, which Docker's API does not report with every image store. */
function linkWritableLayer(container: MonitoredContainer, pid: number): void {
  let mounts: string | undefined;
  try {
    mounts = readIfExists(`/proc/${pid}/mounts`);
  } catch (error) {
    // A process that has just exited has no mounts.
    if (!isErrno(error, "EINVAL")) throw error;
  }
  const upper = /^\S+ \/ overlay \S*,upperdir=([^, ]+)/m.exec(mounts ?? "")?.[1];
  rmSync(layerLink(container), { force: true });
  if (upper !== undefined) symlinkSync(upper.replaceAll("\\040", " "), layerLink(container));
}
