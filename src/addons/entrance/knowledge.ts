/**
 * What a feeder has been told. A copy lies beside the proxy's files, so a feeder that restarts takes nothing away that the
 * agent or the store cannot tell it again at that moment.
 */
import { existsSync, readFileSync } from "node:fs";
import type { InvalidItem } from "../../model/entrance/status.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { Route } from "../../model/route.ts";
import type { Certified } from "./certificates/challenges.ts";
import type { Served } from "./certificates/served.ts";
import { writeWhole } from "./haproxy/driver.ts";
import type { ProxySettings } from "./haproxy/settings.ts";
import type { Listening } from "./listening.ts";
import { ownersIn, ownersText } from "../../client/entrance/owners-store.ts";
import { settle, type Claim, type Owners } from "../../model/entrance/owners.ts";
import { selfSigned } from "./self-signed.ts";
import { claimsOf, wantedOf, type Wanted } from "./wanted.ts";

interface Keys {
  readonly fallbackPem: string;
  readonly thumbprint?: string | undefined;
  readonly certified?: Certified;
  readonly pems: readonly (readonly [string, string])[];
}

export class Knowledge {
  readonly #directory: string;
  readonly #listening: Listening;
  readonly #settings: ProxySettings;
  readonly #routes: Map<DeploymentName, Route>;
  readonly #read = new WeakMap<Route, ReturnType<typeof claimsOf>>();
  /** Routes of an earlier feeder that the agent has not told this one yet. */
  readonly #inherited: Set<DeploymentName>;
  /** Undefined until all routes have been told. */
  #unsure: readonly DeploymentName[] | undefined;
  #keys: Keys;
  owners: Owners;
  /** An earlier feeder has set the proxy up. */
  readonly isInherited: boolean;

  constructor(directory: string, listening: Listening, settings: ProxySettings) {
    this.#directory = directory;
    this.#listening = listening;
    this.#settings = settings;
    const left = (name: string) =>
      existsSync(`${directory}/${name}`) ? readFileSync(`${directory}/${name}`, "utf8") : undefined;
    // Only the same executable writes and reads these: the directory ends with the replica.
    const [routes, keys] = [left("routes.json"), left("keys.json")];
    this.#routes = new Map(JSON.parse(routes ?? "[]") as [DeploymentName, Route][]);
    this.#inherited = new Set(this.#routes.keys());
    this.isInherited = routes !== undefined;
    this.owners = ownersIn(left("owners.json") ?? "[]");
    this.#keys =
      keys === undefined
        ? { fallbackPem: selfSigned("No certificate for this host"), pems: [] }
        : (JSON.parse(keys) as Keys);
    writeWhole(directory, "keys.json", JSON.stringify(this.#keys));
  }

  get isSynced(): boolean {
    return this.#unsure !== undefined;
  }

  hearRoute(name: DeploymentName, route: Route | undefined): void {
    this.#inherited.delete(name);
    if (route === undefined) this.#routes.delete(name);
    else this.#routes.set(name, route);
  }

  hearSynced(unsure: readonly DeploymentName[]): void {
    this.#unsure = unsure;
    for (const name of this.#inherited) if (!unsure.includes(name)) this.hearRoute(name, undefined);
  }

  /** False: the store could not be read, and what was served stays. */
  hearServed({ thumbprint, pairs, certified, fault }: Served): boolean {
    if (fault !== undefined && thumbprint === undefined && pairs.size === 0) return false;
    this.#keys = {
      ...this.#keys,
      thumbprint,
      certified,
      pems: [...pairs].map(([host, { pem }]) => [host, pem]),
    };
    writeWhole(this.#directory, "keys.json", JSON.stringify(this.#keys));
    return true;
  }

  get claims(): readonly Claim[] {
    return this.#readings().flatMap(({ claims }) => claims);
  }

  get invalid(): readonly InvalidItem[] {
    return this.#readings().flatMap(({ invalid }) => invalid);
  }

  /** `stored` undefined: the store has not been read. */
  settle(stored: Owners | undefined, nowMs: number): Owners {
    const base = stored ?? this.owners;
    const doubtful = this.#unsure ?? [...base.values()].flatMap(({ places }) => Object.values(places));
    const unheard = new Set(doubtful.filter((name) => !this.#routes.has(name)));
    this.owners = settle({ stored: base, before: this.owners, claims: this.claims, unheard, nowMs });
    return this.owners;
  }

  /** Also leaves the copy for the next feeder. */
  wanted(): Wanted {
    writeWhole(this.#directory, "owners.json", ownersText(this.owners));
    writeWhole(this.#directory, "routes.json", JSON.stringify([...this.#routes]));
    const { fallbackPem, thumbprint, certified, pems } = this.#keys;
    return wantedOf({
      directory: this.#directory,
      listening: this.#listening,
      settings: this.#settings,
      routes: this.#routes,
      claims: this.claims,
      owners: this.owners,
      thumbprint,
      certified,
      pems: new Map(pems),
      fallbackPem,
    });
  }

  #readings() {
    return [...this.#routes].map(([name, route]) => {
      const read = this.#read.get(route) ?? claimsOf(name, route, this.#listening);
      this.#read.set(route, read);
      return read;
    });
  }
}
