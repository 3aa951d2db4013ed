/** Checks a request on the node that has or gets the data, and plans its operation. Methods reject with ProblemError. */
import type { SnapshotRequester } from "../../api/snapshots.ts";
import { byField } from "../../model/cohort/event.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { machineProblem, viewProblem } from "../../model/permissions/confinement.ts";
import { machineAccessOf } from "../../model/permissions/machine-access.ts";
import { ProblemError, ignoreRefusal, type Problem } from "../../model/problems/problem.ts";
import {
  defaultPauseLimitMs,
  formatData,
  type DataRef,
  type ImportRequest,
  type RestoreRequest,
  type SnapshotRecord,
  type SnapshotRequest,
  matchesData,
} from "../../model/storage/snapshot.ts";
import { newIdentity } from "../../model/storage/data-identity.ts";
import type { Clock } from "../../ports/clock.ts";
import type { OwnedVolume } from "../../ports/volume-copier.ts";
import { placesOf } from "../moving/fence.ts";
import type { Archives } from "./archives.ts";
import type { Leases } from "./leases.ts";
import {
  checkReader,
  checkRemover,
  checkTarget,
  mappingOf,
  newName,
  nodeOf,
  selectedPart,
} from "./checks.ts";
import { externalVolumesOf, findData } from "./find-data.ts";
import {
  identitiesInDraft,
  labelDraft,
  liveIdentities,
  originsOf,
  type IdentitiesPorts,
} from "./identities.ts";
import type { Imports } from "./imports.ts";
import { checkFit, liveDirectories, refuseReplicated, type LiveFilesPorts } from "./live-files.ts";
import type { Plan } from "./operations.ts";
import type { SnapshotRequests, SnapshotRequestsPorts } from "./requests.ts";
import type { Data, Steps, Work } from "./steps.ts";
import type { Transfers } from "./transfers.ts";

export type PlansPorts = SnapshotRequestsPorts &
  IdentitiesPorts &
  LiveFilesPorts & {
    readonly clock: Clock;
    readonly requests: SnapshotRequests;
    readonly transfers: Transfers;
    readonly imports: Imports;
    readonly archives: Archives;
    readonly leases: Leases;
    readonly steps: Steps;
    readonly quota: {
      checkStorage<T>(namespace: string, addedBytes: number | undefined, begin: () => Promise<T>): Promise<T>;
      checkExcess(namespace: string, bytes: number): Promise<void>;
    };
    readonly activePromises: () => readonly PromiseTerms[];
    readonly moves: { refuseMoving(volume: OwnedVolume): void };
  };

export class Plans {
  readonly #ports: PlansPorts;

  constructor(ports: PlansPorts) {
    this.#ports = ports;
  }

  async take(request: SnapshotRequest & SnapshotRequester): Promise<Plan> {
    const ports = this.#ports;
    const { view, steps, snapshots, quota } = ports;
    const whole = await findData(this.#ports, request.of);
    if (request.empty !== undefined) return this.#takeEmpty(whole, request.empty, request);
    nodeOf(view, whole);
    // The caller's access is checked before any other refusal.
    this.#authorize(whole, request);
    const data = await steps.checkCopy(whole);
    const record = this.#authorize(data, request);
    if (request.live === true) return this.#upload(data, request);
    const name = await this.#newName(data.ref, { wanted: request.name });
    if (request.ignoreQuota === true && request.isConfined === true)
      throw new ProblemError({ code: "forbidden", message: "only an operator can set ignoreQuota" });
    const temporary = request.temporary === true ? ({ isTemporary: true } as const) : undefined;
    const isExempt = request.ignoreQuota === true || (temporary !== undefined && request.isConfined !== true);
    const size = await steps.measure(data);
    return {
      ...this.#planOf(data, request),
      ...size,
      quota: { bytes: size.bytes, isExempt },
      kind: "snapshot",
      name,
      async run(work) {
        for (const volume of externalOf(data)) work.note(`the snapshot does not contain ${volume}`);
        for (const volume of whole.volumes.keys().filter((one) => !data.volumes.has(one)))
          work.note(`the snapshot does not contain the volume ${volume}, which does not exist yet`);
        const atMs = await steps.copy(data, work, request.withinMs ?? defaultPauseLimitMs);
        work.signal.throwIfAborted();
        work.enter("syncing");
        const identities = await identitiesInDraft(ports, data, work.id);
        if (temporary) ports.leases.renew(work.id);
        const { bytes } = await snapshots.finish({
          ...record,
          ...identities,
          ...temporary,
          id: work.id,
          name,
          atMs,
        });
        // The volumes can grow during the copy, and a measurement can time out.
        if (!isExempt && bytes > (size.bytes ?? 0)) await quota.checkExcess(data.ref.namespace, bytes);
        return true;
      },
    };
  }

  #upload(data: Data, request: SnapshotRequest & SnapshotRequester): Plan {
    const { snapshots, imports } = this.#ports;
    if (request.isConfined === true)
      throw new ProblemError({ code: "forbidden", message: "only an operator can set live" });
    refuseReplicated(data, "uploaded without a snapshot");
    return {
      ...this.#planOf(data, request),
      kind: "upload",
      name: request.name,
      bytes: undefined,
      neededBytes: 0,
      ignoresReserve: true,
      quota: { bytes: 0, isExempt: true },
      run: async (work) => {
        // A restore in place may have begun and failed since the plan.
        await this.#ports.steps.checkCopy(data);
        const directories = await liveDirectories(this.#ports, data);
        const bytes = await snapshots.measureVolumes([...data.volumes.values()]);
        work.describe({
          bytes,
          volumes: [...directories.keys()],
          ...(await liveIdentities(this.#ports, data)),
        });
        await imports.awaitJob({ of: data.ref, directories }, 0, work);
        return false;
      },
    };
  }

  async #takeEmpty(
    data: Data,
    volumes: readonly string[],
    request: SnapshotRequest & SnapshotRequester,
  ): Promise<Plan> {
    const { snapshots, clock } = this.#ports;
    const record = this.#authorize(data, request);
    const name = await this.#newName(data.ref, { wanted: request.name, prefix: "empty-" });
    return {
      ...this.#planOf(data, request),
      kind: "snapshot",
      name,
      bytes: 0,
      neededBytes: 0,
      quota: { bytes: 0, isExempt: true },
      async run({ id }) {
        for (const volume of volumes) await snapshots.addEmpty(id, volume);
        await snapshots.finish({ ...record, volumes, id, name, atMs: clock.wallMs() });
        return true;
      },
    };
  }

  async restore(request: RestoreRequest & SnapshotRequester): Promise<Plan> {
    const { view, steps, requests, transfers, snapshots, peers, clock } = this.#ports;
    const { consume = false, isConfined, by } = request;
    const requester = { ...byField(by), ...(isConfined && { isConfined }) };
    const snapshot = selectedPart(await requests.find(request.snapshot), request);
    checkReader(snapshot, request);
    if (consume) checkRemover(snapshot, request);
    const whole = await findData(this.#ports, request.into, snapshot);
    checkTarget(view, whole, request);
    const mapping = mappingOf(snapshot, whole);
    const data = { ...whole, volumes: new Map([...whole.volumes].filter(([volume]) => mapping.has(volume))) };
    const record = this.#authorize(data, request);
    const kept: string[] = [];
    for (const [volume, place] of data.volumes)
      if ((await snapshots.findVolume(place))?.isDiscarded !== true) kept.push(volume);
    const name =
      data.node === undefined || kept.length === 0
        ? undefined
        : await this.#newName(data.ref, { prefix: "before-restore-" });
    const extraBytes = name === undefined ? 0 : await steps.checkReplace(data, snapshot.bytes);
    // The replaced data becomes a snapshot, which may be larger than the restored one.
    const replaced = name === undefined ? undefined : await steps.measure(data);
    const isClone = !matchesData(snapshot.of, data.ref);
    const isLocal = snapshot.node === peers.self;
    const needsCopy = !isLocal || !(consume || (await snapshots.hasReflinks()));
    const noteOmissions = (work: Work): void => {
      const unchanged = [...whole.volumes.keys()]
        .filter((volume) => !mapping.has(volume))
        .map((volume) => `the volume ${volume}`);
      for (const volume of [...unchanged, ...externalOf(data)])
        work.note(`the snapshot does not contain ${volume}, which is not restored`);
      for (const volume of new Set(snapshot.volumes).difference(new Set(mapping.values())))
        work.note(
          `${formatData(data.ref)} has no volume ${volume}, so that part of the snapshot is not restored`,
        );
    };
    return {
      ...this.#planOf(whole, request),
      kind: "restore",
      quota: {
        // The quota has already counted the temporary snapshot of an import.
        bytes:
          Math.max(snapshot.bytes, replaced?.bytes ?? 0) -
          (consume && snapshot.isTemporary ? snapshot.bytes : 0),
        isExempt: isConfined !== true && (consume || !isClone),
      },
      name,
      bytes: snapshot.bytes,
      neededBytes: extraBytes + (needsCopy ? snapshot.bytes : 0),
      ignoresReserve: consume && isLocal && kept.length < data.volumes.size,
      run: async (work) => {
        if (!snapshot.isTemporary) noteOmissions(work);
        noteUndeclared(data, work);
        await transfers.fill(work, snapshot, mapping, consume);
        const access = this.#recheck(whole, await findData(this.#ports, whole.ref, snapshot), request);
        work.signal.throwIfAborted();
        const origins = originsOf(snapshot, data, mapping);
        await this.#markForEditors(data, false);
        if (data.node === undefined) {
          await labelDraft(this.#ports, { ...data, origins }, work.id);
          await steps.install(data, work, requester);
        } else
          await steps.replace(
            { ...data, origins, newInstance: request.newInstance === true },
            {
              ...access,
              ...record,
              volumes: kept,
              id: work.id,
              name: name ?? "discarded",
              atMs: clock.wallMs(),
            },
            work,
          );
        await this.#markForEditors(data, snapshot.isOperatorOnly !== true);
        if (consume && !isLocal) await requests.remove(request.snapshot, requester).catch(ignoreRefusal);
        return name !== undefined;
      },
    };
  }

  async import(request: ImportRequest & SnapshotRequester): Promise<Plan> {
    const {
      of,
      name: wanted,
      atMs,
      volumes,
      identities,
      perReplica,
      forEditors,
      bytes,
      inPlace,
      by,
    } = request;
    const name = await this.#newName(of, { wanted });
    // The origin of imported data is unknown, so editors cannot read it.
    const record = {
      of,
      name,
      atMs,
      volumes,
      ...(identities && { identities }),
      ...(perReplica && { perReplica }),
      ...(forEditors !== true && { isOperatorOnly: true as const }),
      ...byField(by),
    } as const;
    const plan: Plan = {
      kind: "import",
      quota: { bytes, isExempt: true },
      of,
      name,
      bytes,
      neededBytes: bytes,
      volumes: [],
      isOperatorOnly: true,
      check() {},
      run: (work) => this.#ports.imports.run({ ...record, id: work.id }, bytes, work).then(() => true),
    };
    if (request.archive !== undefined) return this.#fromArchive(plan, request);
    return inPlace === undefined ? plan : this.#inPlace(plan, record, inPlace);
  }

  /** Makes the checks of the restore that will follow, so that a refusal comes before the upload. */
  async #fromArchive(plan: Plan, request: ImportRequest & SnapshotRequester): Promise<Plan> {
    const { archives, steps, entropy } = this.#ports;
    const { of, name, atMs, volumes, bytes, by, isConfined } = request;
    if (volumes.length !== 1 || (request.inPlace ?? request.identities) !== undefined)
      throw new ProblemError({
        code: "invalid-request",
        message: "an import with archive has one volume, and neither inPlace nor identities",
      });
    const data = await findData(this.#ports, of, { of, volumes });
    const { isOperatorOnly } = this.#authorize(data, request);
    if (data.node !== undefined) await steps.checkReplace(data, bytes);
    const record: Omit<SnapshotRecord, "id"> = {
      of,
      name,
      atMs,
      volumes,
      isTemporary: true,
      ...byField(by),
      // Like a clone, the files continue no earlier data.
      identities: Object.fromEntries(volumes.map((one) => [one, newIdentity(entropy, { isAdopted: false })])),
      ...(isOperatorOnly && { isOperatorOnly }),
    };
    const isKept = request.archive?.dryRun !== true;
    return {
      ...plan,
      quota: { bytes, isExempt: false },
      isOperatorOnly: isConfined !== true,
      async run(work) {
        if (isKept) await archives.runImport({ ...record, id: work.id }, bytes, work);
        return isKept;
      },
    };
  }

  /** Lets an import take the disk space of the data that it will replace. */
  async #inPlace(plan: Plan, record: Omit<SnapshotRecord, "id">, mode: "check" | "discard"): Promise<Plan> {
    const whole = await findData(this.#ports, record.of, record);
    refuseReplicated(whole, "restored in place");
    const mapping = mappingOf(record, whole);
    const data = { ...whole, volumes: new Map([...whole.volumes].filter(([volume]) => mapping.has(volume))) };
    const hasData = data.node !== undefined;
    return {
      ...plan,
      ...this.#planOf(whole, {}),
      ...(mode === "check" && hasData && { volumes: [], neededBytes: 0 }),
      ignoresReserve: hasData,
      run: async (work) => {
        if (hasData) await checkFit(this.#ports, data, plan.neededBytes);
        work.describe({ volumes: [...(await liveDirectories(this.#ports, data)).keys()] });
        this.#recheck(whole, await findData(this.#ports, whole.ref, record), {});
        if (hasData && mode === "discard") await this.#ports.steps.discard(data, work);
        // The import outlasts a killed command, and must not block the removal or another restore of the volumes.
        work.releaseVolumes();
        return plan.run(work);
      },
    };
  }

  /** A copy can take long, during which the target may get other volumes, another node, or host access. */
  #recheck(before: Data, now: Data, requester: SnapshotRequester): Pick<SnapshotRecord, "isOperatorOnly"> {
    const identityOf = ({ volumes, slot, node, intact }: Data): string =>
      JSON.stringify([[...volumes.values()].map(({ key }) => key), slot, node, intact]);
    if (identityOf(before) !== identityOf(now) || now.lost.some((node) => !before.lost.includes(node)))
      throw changed(now.ref);
    const { isOperatorOnly } = this.#authorize(now, requester);
    return { ...(isOperatorOnly && { isOperatorOnly }) };
  }

  /** An operator-only deployment that was declared during the restore may have mounted the data already. */
  async #markForEditors(data: Data, isForEditors: boolean): Promise<void> {
    const { identities, activePromises } = this.#ports;
    const isRestricted = (key: string): boolean =>
      data.users.some((view) => viewProblem(view) !== undefined) ||
      activePromises().some(
        (terms) =>
          machineAccessOf(terms.template).length > 0 && placesOf(terms).some((one) => one.key === key),
      );
    for (const place of data.volumes.values())
      await identities.markForEditors(place, isForEditors && !isRestricted(place.key));
  }

  /** Checks the caller's access to the data, and describes a snapshot of it. */
  #authorize(
    data: Data,
    { isConfined, by }: SnapshotRequester,
  ): Omit<SnapshotRecord, "id" | "name" | "atMs"> {
    const keys = keysOf(data);
    // An earlier version of a user may still run.
    const running = this.#ports
      .activePromises()
      .filter(
        (terms) =>
          data.users.some(({ id }) => id === terms.deployment) ||
          placesOf(terms).some(({ key }) => keys.includes(key)),
      );
    const isForEditors = data.volumes.values().every((place) => this.#ports.identities.isForEditors(place));
    const problem = [
      ...data.users.map(viewProblem),
      // The deleted deployment that left this data may have been operator-only.
      data.node === undefined || isDeclared(data) || isForEditors ? undefined : undeclaredProblem(data.ref),
      ...running.map((terms) => machineProblem(deploymentName(terms), machineAccessOf(terms.template))),
    ].find((one) => one !== undefined);
    if (problem !== undefined && isConfined === true) throw new ProblemError(problem);
    const perReplica = [...data.volumes].flatMap(([name, { volume }]) => (name === volume ? [] : name));
    const shared = [...data.volumes].flatMap(([name, { owner }]) =>
      owner.name === data.ref.name ? [] : name,
    );
    return {
      of: data.ref,
      volumes: [...data.volumes.keys()],
      ...(perReplica.length > 0 && { perReplica }),
      ...(shared.length > 0 && { shared }),
      ...(problem && { isOperatorOnly: true }),
      ...byField(by),
    };
  }

  #planOf(
    data: Data,
    { isConfined }: SnapshotRequester,
  ): Pick<Plan, "of" | "volumes" | "isOperatorOnly" | "check"> {
    const { peers, moves } = this.#ports;
    if ((data.node ?? peers.self) !== peers.self) throw changed(data.ref);
    return {
      of: data.ref,
      volumes: keysOf(data),
      isOperatorOnly: isConfined !== true,
      check() {
        for (const volume of data.volumes.values()) moves.refuseMoving(volume);
      },
    };
  }

  async #newName(
    of: DataRef,
    naming: { readonly wanted?: string | undefined; readonly prefix?: string },
  ): Promise<string> {
    const { requests, peers, clock } = this.#ports;
    const { snapshots } = await requests.list({ namespace: of.namespace });
    return newName(snapshots, { ...naming, of, node: peers.self, nowMs: clock.wallMs() });
  }
}

/** The target may be a typing error, and a later spec with other mounts would start without the data. */
function noteUndeclared(data: Data, work: Work): void {
  if (isDeclared(data)) return;
  const { ref, volumes } = data;
  const mounts = [...volumes].map(([name, { owner, volume }]) => {
    const kind = owner.name === undefined ? "the shared" : name === volume ? "its own" : "the perReplica";
    return `${kind} volume ${name}`;
  });
  const user = ref.name === undefined ? "a deployment" : "it";
  work.note(
    `${formatData(ref)} is not declared; to use the data, ${user} must mount ${mounts.join(" and ")}`,
  );
}

function isDeclared({ ref, users }: Data): boolean {
  return users.some(({ name }) => name === (ref.name ?? name));
}

function undeclaredProblem(ref: DataRef): Problem {
  return {
    code: "forbidden",
    message: `no deployment declares ${formatData(ref)}, and its data may come from an operator-only deployment, so only an operator can copy or replace it`,
    next: "apply its manifest first",
  };
}

function keysOf({ volumes }: Data): readonly string[] {
  return [...volumes.values()].map(({ key }) => key);
}

function externalOf({ ref, users }: Data): readonly string[] {
  return users.filter(({ name }) => name === ref.name).flatMap(externalVolumesOf);
}

function changed(ref: DataRef): ProblemError {
  return new ProblemError({
    code: "conflict",
    message: `the volumes of ${formatData(ref)} or their node have changed meanwhile, so the data was left as it is`,
    next: "run the command again",
  });
}
