/**
 * The namespaces of the fleet, and which of them are open to each other.
 *
 * Each is an entry in one record of the directory. Every publication of a charter enters its namespace in a way that says something of
 * new ones only.
 * A node remembers what it has heard, on disk too, and takes nothing back: who knows of no namespace may be cut off from all that do.
 * The record is no `FleetRecord`, because its call and its stored form are older than that class and have to stay.
 */
import type { NamespacesApi } from "../../api/namespaces.ts";
import type { IndexEntry } from "../../core/directory/kinds/deployment-index.ts";
import { firstEntryOf, turned, type NamespaceEntry } from "../../core/directory/kinds/namespaces.ts";
import { kinds } from "../../core/directory/kinds/table.ts";
import { advise } from "../../model/advice-words.ts";
import type { Charter } from "../../model/charter.ts";
import type { NodeId } from "../../model/ids.ts";
import type { NamespaceChange, NamespaceView } from "../../model/network/network-views.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problem.ts";
import { methods } from "../../wire/calls.ts";
import { namespaceNumberOf, sha256Hex } from "../../wire/digest.ts";
import { knownNamespacesSchema, type KnownNamespaces } from "../../wire/directory.ts";
import type { Peers } from "../peers/peers.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";
import type { Directory } from "./directory.ts";
import { indexEntryOf, indexRefOf, namespacesRef } from "./charter-records.ts";
import { KnownEntries } from "./known-entries.ts";
import type { Membership } from "./membership.ts";
import { namespacesIn } from "./legacy-directory/records.ts";
import { isStore } from "../../model/store.ts";

/** With the time that an answer takes. */
export const heardWithinMs = 10_000;
const lookMs = 8_000;
/** Most names that replicas ask for are none of the fleet's: one that it has been given meanwhile is found after this. */
const freshMs = 2_000;
/** A namespace stays in use for a day after its last deployment, so that answer keeps. */
const inUseMs = 600_000;
/** As long as nothing is known at all. */
const firstLookMs = 500;
const askTimeoutMs = 1_000;
const attemptsMax = 5;

export interface NamespacesPorts extends RememberedPorts {
  readonly peers: Pick<Peers, "self" | "handle" | "call">;
  readonly directory: Pick<Directory, "get" | "put" | "heldEntries" | "listen" | "guardiansOf">;
  /** Cohorts that this node is in. */
  readonly groups: { allMade(): Promise<readonly { readonly charter: Charter }[]> };
  readonly membership: Pick<Membership, "isSettled">;
}

type Known = KnownEntries<NamespaceEntry>;

export class Namespaces implements NamespacesApi {
  readonly #ports: NamespacesPorts;
  readonly #record: Remembered<KnownNamespaces>;
  /** Undefined while nobody has said, neither now nor to an earlier agent. */
  #known: Known | undefined;
  #open = "";
  #readAt = -Infinity;
  #reading: Promise<void> | undefined;
  /** Of known namespaces only. */
  readonly #uses = new Map<string, { readonly answer: Promise<boolean>; until: number }>();
  readonly #listeners: (() => void)[] = [];
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: NamespacesPorts) {
    this.#ports = ports;
    this.#record = new Remembered(ports, {
      key: "known-namespaces",
      schema: knownNamespacesSchema,
      subject: "the fleet's namespaces",
    });
    const { peers, directory } = ports;
    peers.handle(methods.namespaces, (from, { digest }) => {
      const versions = [...directory.heldEntries(namespacesRef)];
      return digestOfNamespaces(versions) === digest ? {} : { versions };
    });
  }

  async start(): Promise<void> {
    const { directory } = this.#ports;
    const remembered = await this.#record.read();
    if (remembered !== undefined) this.#take(namespacesIn(remembered));
    directory.listen(namespacesRef.key, () => {
      if (this.#known !== undefined) this.#learn(directory.heldEntries(namespacesRef));
    });
    this.#lookAt(this.#ports.clock.now());
  }

  close(): void {
    this.#isClosed = true;
    this.#record.close();
    this.#cancel();
  }

  /** Asks for them when nothing is known yet. */
  async hear(): Promise<void> {
    if (this.#known === undefined) await this.#read().catch(() => {});
  }

  /** Called when others are open than before. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** As of two seconds ago. Rejects while nobody has ever said. */
  async has(namespace: string): Promise<boolean> {
    if (this.#knows(namespace)) return true;
    if (this.#known === undefined || this.#ports.clock.now() >= this.#readAt + freshMs)
      await this.#read().catch((error: unknown) => {
        if (this.#known === undefined) throw error;
      });
    return this.#knows(namespace);
  }

  /** Whether it has a deployment, or the tombstone of one; so it is taken while its guardians do not say. Rejects as `has` does. */
  async isInUse(namespace: string): Promise<boolean> {
    const { clock, directory } = this.#ports;
    if (!(await this.has(namespace))) return false;
    const kept = this.#uses.get(namespace);
    if (kept !== undefined && clock.now() < kept.until) return kept.answer;
    const answer = directory.get(indexRefOf(namespace)).then(
      ({ entries, isWhole }) => {
        use.until = clock.now() + (entries.length > 0 ? inUseMs : freshMs);
        return entries.length > 0 || !isWhole;
      },
      () => true,
    );
    const use = { answer, until: clock.now() + freshMs };
    this.#uses.set(namespace, use);
    return answer;
  }

  /** In order; undefined while nothing is known. */
  get open(): readonly string[] | undefined {
    return this.#known && openOf(this.#known);
  }

  /**
   * Enters a namespace that is new, as a closed one, when its first deployment is about to be founded.
   * Undefined when nothing speaks against it.
   */
  async admit(namespace: string): Promise<Problem | undefined> {
    if (this.#knows(namespace)) return undefined;
    await this.#read();
    if (this.#knows(namespace)) return undefined;
    const [twin] = this.#alike(namespace);
    if (twin !== undefined)
      return {
        code: "conflict",
        message: `packets of the namespace ${namespace} could not be told from those of ${twin}: of 65,535 names two are alike`,
        next: "choose another name for the namespace",
      };
    // On its way to the guardians before the charter is, and on this node's disk: nobody has to wait for their answers.
    this.#enter(turned(firstEntryOf(namespace))).catch((error: unknown) => {
      this.#ports.logger.warn("a namespace was not entered yet", { namespace, error: String(error) });
    });
    return undefined;
  }

  async list(): Promise<readonly NamespaceView[]> {
    await this.#read();
    const { directory, groups } = this.#ports;
    const own = (await groups.allMade()).map(({ charter }) => charter);
    const views = await Promise.all(
      (this.#known?.all ?? []).map(async ({ name, isOpen }) => {
        const { entries } = await directory.get(indexRefOf(name));
        // Either may be behind: a founding is on its way into the directory, and a member keeps its charter for a while after a deletion.
        const here = own.filter(({ namespace }) => namespace === name).map(indexEntryOf);
        return { name, isOpen, deployments: presentIn([...entries, ...here]) };
      }),
    );
    // A closed one without deployments is as if it had never been.
    return views.filter(({ isOpen, deployments }) => isOpen || deployments > 0);
  }

  async set(namespace: string, isOpen: boolean): Promise<Outcome<NamespaceChange, Problem>> {
    await this.#read();
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const entry = this.#known?.get(namespace);
      if (entry === undefined) return refused(await this.#unknown(namespace));
      if (entry.isOpen === isOpen) {
        const alike = isOpen ? [] : this.#alike(namespace);
        const answer = { name: namespace, isOpen, changed: attempt > 0, withinMs: heardWithinMs };
        return ok(alike.length === 0 ? answer : { ...answer, alike });
      }
      // Somebody else may be at it: what has won is looked at again.
      await this.#enter(turned(entry));
    }
    return refused({
      code: "conflict",
      message: `others open and close ${namespace} at the same time`,
      ...advise`${{ kind: "list-namespaces" }} shows what it has come to`,
    });
  }

  #knows(namespace: string): boolean {
    return this.#known?.get(namespace) !== undefined;
  }

  /** Others of the same number: what a fleet had before it had numbers may have such. */
  #alike(namespace: string): readonly string[] {
    const number = namespaceNumberOf(namespace);
    const others = (this.#known?.all ?? []).map(({ name }) => name).filter((other) => other !== namespace);
    return others.filter((other) => namespaceNumberOf(other) === number);
  }

  async #unknown(namespace: string): Promise<Problem> {
    const names = (await this.list()).map(({ name }) => name);
    return {
      code: "not-found",
      message: `there is no namespace ${namespace}`,
      ...(names.length === 0
        ? { next: "one begins with its first deployment" }
        : advise`${{ kind: "list-namespaces" }} shows those that there are: ${names.slice(0, 5).join(", ")}${names.length > 5 ? " and others" : ""}`),
    };
  }

  async #enter(entry: NamespaceEntry): Promise<void> {
    const entered = this.#ports.directory.put(namespacesRef, entry);
    this.#learn([entry]);
    this.#learn(await entered);
  }

  /** Asks all guardians. */
  #read(): Promise<void> {
    this.#reading ??= this.#ports.directory
      .get(namespacesRef)
      .then(({ entries, isWhole }) => {
        if (entries.length > 0 || isWhole) this.#learn(entries);
      })
      .finally(() => {
        this.#readAt = this.#ports.clock.now();
        this.#reading = undefined;
      });
    return this.#reading;
  }

  #learn(found: readonly NamespaceEntry[]): void {
    this.#take(found);
    this.#record.note(() => this.#known && [...this.#known.all]);
  }

  #take(found: readonly NamespaceEntry[]): void {
    const isFirst = this.#known === undefined;
    const known = (this.#known ??= new KnownEntries(kinds.namespaces));
    known.take(found);
    const open = openOf(known).join();
    if (open === this.#open && !isFirst) return;
    this.#open = open;
    for (const listener of this.#listeners) listener();
  }

  #lookAt(when: number): void {
    const { clock, logger } = this.#ports;
    if (this.#isClosed) return;
    this.#cancel = clock.at(when, () => {
      void this.#look()
        .catch((error: unknown) => {
          logger.debug("namespaces were not looked at", { error: String(error) });
          return lookMs;
        })
        .then((pauseMs) => this.#lookAt(clock.now() + pauseMs));
    });
  }

  /**
   * Resolves with the time until the next look. Of a thousand nodes each asks one guardian, the same as long as that lives, and is
   * answered in a few bytes when there is no news.
   */
  async #look(): Promise<number> {
    const { directory, membership, peers } = this.#ports;
    if (!membership.isSettled) return firstLookMs;
    if (this.#known === undefined) {
      await this.#read();
      return firstLookMs;
    }
    const held = directory.heldEntries(namespacesRef);
    const guardians = directory.guardiansOf(namespacesRef.key);
    if (held.length > 0 && guardians.includes(peers.self)) {
      await this.#compare(held);
      return lookMs;
    }
    const guardian = guardians[Number.parseInt(peers.self.slice(0, 8), 16) % guardians.length];
    const news = await this.#newsOf(guardian, this.#known);
    if (news === undefined) await this.#read();
    else if (news !== "none") await this.#compare(news);
    return lookMs;
  }

  /** What the guardians have not heard, they are told: who had entered it may have found none of them, or died too soon. */
  async #compare(held: readonly NamespaceEntry[]): Promise<void> {
    const unheard = this.#known?.unheardBy(held) ?? [];
    this.#learn(held);
    for (const entry of unheard) await this.#enter(entry);
  }

  /** Undefined when this one has no answer. */
  async #newsOf(
    guardian: NodeId | undefined,
    known: Known,
  ): Promise<readonly NamespaceEntry[] | "none" | undefined> {
    if (guardian === undefined) return undefined;
    const { peers } = this.#ports;
    const question = { digest: digestOfNamespaces(known.all) };
    return peers.call(guardian, methods.namespaces, question, askTimeoutMs).then(
      ({ versions }) => (versions === undefined ? "none" : namespacesIn(versions)),
      () => undefined,
    );
  }
}

/** Returns a digest that is equal on two nodes with the same entries. */
function digestOfNamespaces(entries: readonly NamespaceEntry[]): string {
  return sha256Hex(entries.map(kinds.namespaces.text).toSorted().join("\n")).slice(0, 32);
}

/** How many deployments there are, by the entry that wins for each name. */
function presentIn(entries: readonly IndexEntry[]): number {
  const byName = Map.groupBy(
    entries.filter((entry) => !isStore(entry)),
    ({ name }) => name,
  );
  return [...byName.values()].filter((same) => same.reduce(kinds.index.merge).isPresent).length;
}

function openOf(known: Known): readonly string[] {
  return known.all.filter(({ isOpen }) => isOpen).map(({ name }) => name);
}
