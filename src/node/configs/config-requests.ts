/**
 * API requests for configs and secrets. A new version is written to the store first, and then delivered to
 * the deployments that use it.
 */
import type { ConfigResult, KindedKey, ConfigsApi, ConfigKey } from "../../api/configs.ts";
import type { WriteOptions } from "../../api/writes.ts";
import { advise } from "../../model/problems/advice-text.ts";
import {
  configBytesMax,
  configVersionsMax,
  embeddedConfigOf,
  isSameContent,
  kindOf,
  withEmbeddedConfigs,
  type ConfigWriteResponse,
  type ConfigKind,
  type ConfigUser,
  type ConfigVersion,
  type ConfigView,
} from "../../model/storage/config.ts";
import {
  bytesOfContent,
  contentIn,
  contentOfBytes,
  isBase64,
  type FileContent,
} from "../../model/container/file-content.ts";
import { byField } from "../../model/cohort/event.ts";
import { ok, refused } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { isKnown, unknownProblem, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Clock } from "../../ports/clock.ts";
import type { DeploymentRequests } from "../requests/deployments/deployment-requests.ts";
import type { ConfigDelivery } from "./config-delivery.ts";
import { embeddedConfigFrom, type ConfigRepository, type StoredConfigVersion } from "./config-repository.ts";
import { embeddedConfigsProblem } from "./initial-configs.ts";
import type { EarlierResponse, KeyedRequest } from "./keyed-request.ts";
import { reservedProblem } from "./reserved-configs.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { ReadOptions } from "../../api/reads.ts";
import { StaleFallback, unconfirmedAbsence, type Stale } from "./config-values.ts";

export interface ConfigRequestsPorts {
  readonly repository: ConfigRepository;
  readonly clock: Clock;
  readonly discovery: Discovery;
  readonly deployments: Pick<DeploymentRequests, "list" | "listAwaitingLeaders">;
  readonly delivery: ConfigDelivery;
}

type Content = Pick<StoredConfigVersion, "content" | "binary" | "restores">;

/** Maximum number of write attempts when racing with other writers. */
const attemptsMax = 10;

export class ConfigRequests implements ConfigsApi {
  readonly #ports: ConfigRequestsPorts;

  constructor(ports: ConfigRequestsPorts) {
    this.#ports = ports;
  }

  async list(
    kind: ConfigKind,
    namespace: string,
    options?: ReadOptions,
  ): ConfigResult<readonly ConfigView[]> {
    const { repository, deployments } = this.#ports;
    const [newest, views] = await Promise.all([
      repository.newest(namespace, undefined, new StaleFallback(options)),
      deployments.list(namespace),
    ]);
    if (!newest.ok) return newest;
    const own = newest.value.filter((one) => kindOf(one) === kind);
    const names = views.filter((view) => !isKnown(view)).map(({ name }) => name);
    const unknown = names.length === 0 ? {} : { unknown: names };
    return ok(
      own.map((one) => ({
        namespace,
        name: one.name,
        ...versionView(one),
        users: usersIn(views, one.name),
        ...unknown,
      })),
    );
  }

  async history(key: KindedKey, options?: ReadOptions): ConfigResult<readonly ConfigVersion[]> {
    const versions = await this.#versions(key, new StaleFallback(options));
    return versions.ok ? ok(versions.value.map(versionView)) : versions;
  }

  async content(
    key: ConfigKey,
    version: number | undefined,
    options?: ReadOptions,
  ): ReturnType<ConfigsApi["content"]> {
    const kinded = { ...key, kind: "config" } as const;
    const stale = new StaleFallback(options);
    const versions = await this.#versions(kinded, stale);
    if (!versions.ok) return versions;
    const found = versions.value.find((one) => version === undefined || one.version === version);
    if (found === undefined && stale.isUsed)
      return refused(unconfirmedAbsence(`version ${version} of the ${formatKey(kinded)}`, key.namespace));
    return found === undefined
      ? refused(noVersionProblem(kinded, versions.value, version))
      : ok({ version: found.version, ...contentIn(found) });
  }

  async set(
    key: KindedKey,
    { again, ...newContent }: FileContent & { readonly again: boolean },
    options: WriteOptions,
  ): ConfigResult<ConfigWriteResponse> {
    const fault = contentError(newContent);
    if (fault !== undefined)
      return refused({ code: "invalid-request", message: `the ${formatKey(key)} ${fault}` });
    const bytes = bytesOfContent(newContent);
    const sealed = key.kind === "secret" ? await this.#ports.repository.sealed(key, bytes) : undefined;
    if (sealed?.ok === false) return sealed;
    const stored = { ...contentOfBytes(bytes), ...(sealed && { content: sealed.value }) };
    const request = this.#ports.repository.request(key, options.requestId, {
      kind: "set",
      given: [stored, again],
    });
    return this.#write(key, stored, again, { ...options, request });
  }

  async undo(
    key: KindedKey,
    to: number | undefined,
    options: WriteOptions,
  ): ConfigResult<ConfigWriteResponse> {
    const request = this.#ports.repository.request(key, options.requestId, { kind: "undo", given: to });
    const earlier = await request.earlier();
    if (!earlier.ok) return earlier;
    if (earlier.value !== undefined) return this.#repeat(key, earlier.value, options);
    const versions = await this.#versions(key, false);
    if (!versions.ok) return versions;
    const views = to === undefined ? await this.#ports.deployments.listAwaitingLeaders(key.namespace) : [];
    const unknown = unknownUserProblem(views, key);
    if (unknown !== undefined)
      return refused({ ...unknown, next: `specify the version to roll back to, or ${unknown.next}` });
    const found =
      to === undefined
        ? versionToUndoTo(versions.value, views)
        : versions.value.find(({ version }) => version === to);
    if (found === undefined) return refused(noVersionProblem(key, versions.value, to));
    return this.#write(key, { ...contentIn(found), restores: found.version }, false, { ...options, request });
  }

  async remove(key: KindedKey, { requestId, isConfined, isGivenUp }: WriteOptions): ConfigResult<undefined> {
    const request = this.#ports.repository.request(key, requestId, { kind: "remove" });
    const earlier = await request.earlier();
    if (!earlier.ok) return earlier;
    if (earlier.value !== undefined) return ok(undefined);
    const versions = await this.#versions(key, false);
    if (!versions.ok) return versions;
    const views = await this.#ports.deployments.listAwaitingLeaders(key.namespace);
    const reserved =
      isConfined === true ? reservedProblem(views.filter(isKnown), key.name, formatKey(key)) : undefined;
    if (reserved !== undefined) return refused(reserved);
    const users = usersIn(views, key.name).map(({ name }) => name);
    if (users.length > 0)
      return refused({
        code: "conflict",
        message: `the ${formatKey(key)} is used by ${users.join(", ")}; nothing was removed`,
        next: `remove the ${key.kind} from the listed deployments, or delete those deployments first`,
      });
    const unknown = unknownUserProblem(views, key);
    return unknown === undefined
      ? this.#ports.repository.remove(key, versions.value[0]?.version ?? 0, { request, isGivenUp })
      : refused(unknown);
  }

  /** Returns the stored versions, newest first. Fails if there are none. */
  async #versions(key: KindedKey, stale: Stale): ConfigResult<readonly StoredConfigVersion[]> {
    const versions = await this.#ports.repository.versions(key, configVersionsMax, stale);
    if (!versions.ok) return versions;
    const [newest] = versions.value;
    const { kind, namespace, name } = key;
    if (newest === undefined && stale && stale.isUsed)
      return refused(unconfirmedAbsence(`the ${formatKey(key)}`, namespace));
    if (newest === undefined)
      return refused({
        code: "not-found",
        message: `there is no ${formatKey(key)}`,
        ...advise`create it with ${{ kind: `set-${kind}`, namespace, name }}`,
      });
    return kindOf(newest) === kind ? versions : refused(otherKindProblem(key, newest));
  }

  async #write(
    key: KindedKey,
    newContent: Content,
    again: boolean,
    { request, ...options }: WriteOptions & { readonly request: KeyedRequest },
  ): ConfigResult<ConfigWriteResponse> {
    const { repository, clock, deployments, delivery } = this.#ports;
    const deliver = (version: StoredConfigVersion) =>
      delivery.deliver(key.namespace, { copy: embeddedConfigFrom(version), by: options.by });
    const views = await deployments.listAwaitingLeaders(key.namespace);
    for (let attempt = 1; attempt <= attemptsMax; attempt++) {
      const versions = await repository.versions(key, 1, false);
      if (!versions.ok) return versions;
      const earlier = await request.earlier();
      if (!earlier.ok) return earlier;
      if (earlier.value !== undefined) return this.#repeat(key, earlier.value, options);
      const [before] = versions.value;
      if (before !== undefined && kindOf(before) !== key.kind) return refused(otherKindProblem(key, before));
      const next: StoredConfigVersion = {
        name: key.name,
        version: (before?.version ?? 0) + 1,
        setMs: Math.max(
          Math.round(clock.wallMs()),
          ...[before?.setMs ?? 0, ...heldTimes(views, key.name)].map((ms) => ms + 1),
        ),
        ...(key.kind === "secret" ? { secret: true } : {}),
        ...byField(options.by),
        ...newContent,
      };
      const problem = usersProblem(views, key, next, options);
      if (problem !== undefined) return refused(problem);
      if (before !== undefined && isSameContent(before, newContent) && !again) {
        const recorded = await request.recordUnchanged(before.version);
        if (!recorded.ok) return recorded;
        return ok({ version: before.version, changed: false, users: await deliver(before) });
      }
      const added = await repository.add(key.namespace, next, {
        requestId: request.idOf(next.version, attempt),
        isGivenUp: options.isGivenUp,
      });
      if (!added.ok) return added;
      if (added.value) return ok({ version: next.version, changed: true, users: await deliver(next) });
    }
    return refused({
      code: "conflict",
      message: `the ${formatKey(key)} keeps being changed by other requests`,
      next: "try again",
    });
  }

  /** Responds to a repeated request. Delivers its version if that is still current, because the first request may have died. */
  async #repeat(
    key: KindedKey,
    earlier: EarlierResponse,
    { by }: WriteOptions,
  ): ConfigResult<ConfigWriteResponse> {
    const { repository, delivery } = this.#ports;
    const versions = await repository.versions(key, 1, false);
    const newest = versions.ok ? versions.value[0] : undefined;
    if (newest?.version !== earlier.version || kindOf(newest) !== key.kind)
      return ok({ ...earlier, users: [] });
    return ok({
      ...earlier,
      users: await delivery.deliver(key.namespace, { copy: embeddedConfigFrom(newest), by }),
    });
  }
}

/** Returns each `setMs` that a deployment knows. After a rollback, that may be one of a removed config. */
function heldTimes(views: readonly ListedDeployment[], name: string): readonly number[] {
  return views.filter(isKnown).flatMap(({ spec }) => {
    const held = embeddedConfigOf(spec.template.configs, name);
    return held === undefined ? [] : [held.setMs, held.declined?.setMs ?? 0];
  });
}

function formatKey({ kind, namespace, name }: KindedKey): string {
  return `${kind} ${namespace}/${name}`;
}

function versionView({
  name: _name,
  content: _content,
  binary: _binary,
  secret: _secret,
  ...version
}: StoredConfigVersion): ConfigVersion {
  return version;
}

/**
 * Returns the config version that an undo restores. If a deployment failed to roll out the newest version,
 * returns the version that this deployment still runs, because the versions in between may have failed too.
 * Otherwise returns the latest version whose content differs from the newest.
 */
function versionToUndoTo(
  [newest, ...earlier]: readonly StoredConfigVersion[],
  views: readonly ListedDeployment[],
): Pick<StoredConfigVersion, "version" | "content" | "binary"> | undefined {
  if (newest === undefined) return undefined;
  const running = views
    .filter(isKnown)
    .flatMap(({ status, spec }) =>
      status === "active" ? (embeddedConfigOf(spec.template.configs, newest.name) ?? []) : [],
    )
    .filter(({ declined }) => declined?.setMs === newest.setMs)
    .toSorted((a, b) => b.setMs - a.setMs);
  return [...running, ...earlier].find((one) => !isSameContent(one, newest));
}

function contentError(newContent: FileContent): string | undefined {
  const { content, binary } = newContent;
  if (binary === true && !isBase64(content)) return "is marked as binary, but its content is not base64";
  if (bytesOfContent(newContent).byteLength > configBytesMax)
    return `would be larger than ${configBytesMax / 1024} KiB`;
  const isText = !content.includes("\0") && content.isWellFormed();
  return isText ? undefined : "is not valid UTF-8 text: send it in base64, with binary: true";
}

function usersIn(views: readonly ListedDeployment[], config: string): readonly ConfigUser[] {
  return views.filter(isKnown).flatMap(({ name, status, spec }) => {
    const embedded = status === "active" ? embeddedConfigOf(spec.template.configs, config) : undefined;
    if (embedded === undefined) return [];
    return {
      name,
      version: embedded.version,
      ...omitUndefined({ declined: embedded.declined }),
    };
  });
}

/**
 * Checks a new config version against the deployments that use the config. A user with the `editor` role must
 * not control the files of a deployment that only operators may change.
 */
function usersProblem(
  views: readonly ListedDeployment[],
  key: KindedKey,
  next: StoredConfigVersion,
  { isConfined }: WriteOptions,
): Problem | undefined {
  const reserved =
    isConfined === true ? reservedProblem(views.filter(isKnown), key.name, formatKey(key)) : undefined;
  if (reserved !== undefined) return reserved;
  for (const { spec } of views.filter(isKnown).filter((view) => usersIn([view], key.name).length > 0)) {
    const unfit = embeddedConfigsProblem(spec, withEmbeddedConfigs(spec.template, [next]).configs ?? []);
    if (unfit !== undefined) return unfit;
  }
  return isConfined === true ? unknownUserProblem(views, key) : undefined;
}

function unknownUserProblem(views: readonly ListedDeployment[], key: KindedKey): Problem | undefined {
  const unknown = views.find((view) => !isKnown(view));
  return unknown && unknownProblem(unknown, `it is not known whether it uses the ${formatKey(key)}`);
}

function otherKindProblem({ kind, namespace, name }: KindedKey, held: StoredConfigVersion): Problem {
  return {
    code: "conflict",
    message: `${namespace}/${name} is a ${kindOf(held)}, not a ${kind}`,
    next: "a config and a secret cannot have the same name: choose another name, or remove the existing one first",
  };
}

function noVersionProblem(
  key: KindedKey,
  kept: readonly StoredConfigVersion[],
  version: number | undefined,
): Problem {
  return {
    code: "not-found",
    message: `the ${formatKey(key)} has no ${version === undefined ? "earlier version with different content" : `version ${version}`}`,
    next: `available versions: ${kept.map((one) => one.version).join(", ")}`,
  };
}
