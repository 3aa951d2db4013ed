/** The kinds of objects that users keep, each with its requests. Every object has one value, such as `v17`. */
import type { DeploymentKey } from "../../src/api/deployments.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer, type VolumeMount } from "../../src/model/deployment/template.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import { ok } from "../../src/model/outcome.ts";
import { configStoreName } from "../../src/model/storage/config.ts";
import type { Agent } from "../../src/node/agent.ts";
import type { Request, Response } from "./fleet.ts";
import { minute } from "./time.ts";

export interface Kind {
  /** Kinds with the same noun share their names and their listing. */
  readonly noun: keyof typeof listings;
  write(key: DeploymentKey, value: string): Request;
  remove(key: DeploymentKey): Request;
  read(key: DeploymentKey): Request<string>;
  /** Set if `read` returns outdated values without a quorum. This request then fails. */
  readonly needsQuorum?: (key: DeploymentKey) => Request;
  /** The number of containers that always run. Undefined for a job. */
  readonly replicas?: number;
  readonly isExclusive?: true;
  /** The kind of the volume, which is also its name. */
  readonly volume?: "plain" | "shared" | "replicated";
}

type Listing = (agent: Agent, namespace: string) => Promise<Response<readonly { readonly name: string }[]>>;

export const listings = {
  deployment: async (agent, namespace) => ok(await agent.deployments.list(namespace)),
  store: async (agent, namespace) =>
    ok((await agent.stores.list(namespace)).filter(({ name }) => name !== configStoreName)),
  document: async (agent, namespace) => ok(await agent.documents.list(namespace)),
  secret: (agent, namespace) => agent.configs.list("secret", namespace),
} satisfies Record<string, Listing>;

/** The environment variable with a deployment's value. */
export const valueVariable = "VALUE";
export const volumeTarget = "/data";

async function mapped<T>(
  request: Promise<Response<T>>,
  valueOf: (found: T) => string | undefined,
): Promise<Response<string>> {
  const response = await request;
  return response.ok ? ok(valueOf(response.value) ?? "empty") : response;
}

type SpecFields = Pick<DeploymentSpec, "replicas" | "template"> & Partial<DeploymentSpec>;

function deploymentKind(fieldsOf: (env: Record<string, string>) => SpecFields): Kind {
  return {
    noun: "deployment",
    write: (key, value) => (agent, options) =>
      agent.deployments.declare(
        { ...key, ...fieldsOf({ [valueVariable]: value }) },
        { ...options, createOnly: false },
      ),
    remove: (key) => (agent, options) => agent.deployments.delete(key, options),
    read: (key) => (agent) =>
      mapped(agent.deployments.inspect(key), ({ spec }) =>
        String(spec.template.containers[0]?.env[valueVariable]),
      ),
  };
}

function service(replicas: number, traits: Pick<Kind, "isExclusive" | "volume"> = {}): Kind {
  const { isExclusive, volume } = traits;
  const mount = { kind: "volume", target: volumeTarget, readOnly: false } as const;
  const mounts: readonly VolumeMount[] =
    volume === undefined ? [] : [{ ...mount, volume, ...(volume === "shared" && { shared: true }) }];
  const kind = deploymentKind((env) => ({
    replicas,
    template: {
      ...singleContainer({ image: "web", env, mounts }, { stopTimeoutMs: 1_000 }),
      ...(volume === "replicated" && { copies: 2 }),
    },
    ...(isExclusive && { guarantee: "exclusive" }),
  }));
  return { ...kind, ...traits, replicas };
}

export const ordinary = service(2);
export const exclusive = service(1, { isExclusive: true });
export const withPlainVolume = service(1, { volume: "plain" });
export const withSharedVolume = service(1, { volume: "shared" });
export const withReplicatedVolume = service(1, { isExclusive: true, volume: "replicated" });

/** Each run takes 2 s. */
export function scheduledJob(schedule: string): Kind {
  const job = { ...jobDefaults, schedule, deadlineMs: 10 * minute };
  return deploymentKind((env) => ({
    replicas: 1,
    job,
    template: singleContainer({ image: "job", env }, { restart: restartOfJob(job) }),
  }));
}

/** A store with one sealed value. */
export const store: Kind = {
  noun: "store",
  write: (key, value) => (agent, options) =>
    agent.stores.put(key, { key: "value", bytes: Buffer.from(value), secret: true }, {}, options),
  remove: (key) => (agent, options) => agent.stores.delete(key, options),
  read: (key) => (agent) =>
    mapped(agent.stores.get(key, "value", {}), ({ bytes }) => Buffer.from(bytes).toString()),
};

export const document: Kind = {
  noun: "document",
  write: (key, content) => (agent, options) => agent.documents.put({ ...key, content }, options),
  remove: (key) => (agent, options) => agent.documents.delete(key, options),
  read: (key) => (agent) => mapped(agent.documents.get(key), ({ content }) => content),
};

/** No request returns a secret's content, so the value is also the name of its author. */
export const secret: Kind = {
  noun: "secret",
  write: (key, content) => (agent, options) =>
    agent.configs.set({ ...key, kind: "secret" }, { content, again: false }, { ...options, by: content }),
  remove: (key) => (agent, options) => agent.configs.remove({ ...key, kind: "secret" }, options),
  read: (key) => (agent) =>
    mapped(
      agent.configs.history({ ...key, kind: "secret" }),
      (versions) => versions.toSorted((a, b) => b.version - a.version)[0]?.by,
    ),
  needsQuorum: (key) => (agent) => agent.stores.values({ ...key, name: configStoreName }, { stale: false }),
};
