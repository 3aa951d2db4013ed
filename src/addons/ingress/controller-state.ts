/**
 * The ingress controller's state: routes, certificates, and the deployment that owns each host name.
 *
 * The state is also saved next to the proxy's files. A restarted controller loads the saved state, so that
 * the proxy keeps serving all hosts while the agent or the store is unavailable.
 */
import { existsSync, readFileSync } from "node:fs";
import type { InvalidItem } from "../../model/ingress/status.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { Route } from "../../model/watch/route.ts";
import type { Served, Certified } from "./certificates/served.ts";
import { writeAtomically } from "./haproxy/driver.ts";
import type { ProxySettings } from "./haproxy/settings.ts";
import type { Listening } from "./listening.ts";
import { ownersIn, ownersText } from "../../client/ingress/owners-store.ts";
import { settle, type Claim, type Owners } from "../../model/ingress/owners.ts";
import { selfSigned } from "../tokens/self-signed.ts";
import { claimsOf, desiredStateOf, type DesiredState } from "./desired-state.ts";

interface Keys {
  readonly fallbackPem: string;
  readonly thumbprint?: string | undefined;
  readonly certified?: Certified;
  readonly pems: readonly (readonly [string, string])[];
}

export class ControllerState {
  readonly #directory: string;
  readonly #listening: Listening;
  readonly #settings: ProxySettings;
  readonly #routes: Map<DeploymentName, Route>;
  readonly #claimsCache = new WeakMap<Route, ReturnType<typeof claimsOf>>();
  /**
   * Deployments whose routes were loaded from the saved state, and that the agent has not sent since the
   * restart.
   */
  readonly #inherited: Set<DeploymentName>;
  /**
   * Deployments whose routes may be stale or missing, according to the agent's watch. Undefined until the
   * initial sync is complete.
   */
  #unsure: readonly DeploymentName[] | undefined;
  #keys: Keys;
  /** When this controller first saw each reservation, on the monotonic clock. */
  #reservedSince: ReadonlyMap<string, number> = new Map();
  owners: Owners;
  /**
   * Whether saved state was loaded, which means that an earlier controller process has already configured the
   * proxy.
   */
  readonly isInherited: boolean;

  constructor(directory: string, listening: Listening, settings: ProxySettings) {
    this.#directory = directory;
    this.#listening = listening;
    this.#settings = settings;
    const readSaved = (name: string) =>
      existsSync(`${directory}/${name}`) ? readFileSync(`${directory}/${name}`, "utf8") : undefined;
    // These files need no format version. The directory is deleted with the replica, so the files are always
    // read by the same executable that wrote them.
    const [routes, keys] = [readSaved("routes.json"), readSaved("keys.json")];
    this.#routes = new Map(JSON.parse(routes ?? "[]") as [DeploymentName, Route][]);
    this.#inherited = new Set(this.#routes.keys());
    this.isInherited = routes !== undefined;
    this.owners = ownersIn(readSaved("owners.json") ?? "[]");
    this.#keys =
      keys === undefined
        ? { fallbackPem: selfSigned("No certificate for this host"), pems: [] }
        : (JSON.parse(keys) as Keys);
    writeAtomically(directory, "keys.json", JSON.stringify(this.#keys));
  }

  get isSynced(): boolean {
    return this.#unsure !== undefined;
  }

  setRoute(name: DeploymentName, route: Route | undefined): void {
    this.#inherited.delete(name);
    if (route === undefined) this.#routes.delete(name);
    else this.#routes.set(name, route);
  }

  markSynced(unsure: readonly DeploymentName[]): void {
    this.#unsure = unsure;
    for (const name of this.#inherited) if (!unsure.includes(name)) this.setRoute(name, undefined);
  }

  /**
   * Saves the certificates. Returns false, and keeps the previous certificates, if the ingress's store could
   * not be read.
   */
  setCertificates({ thumbprint, pairs, certified, fault }: Served): boolean {
    if (fault !== undefined && thumbprint === undefined && pairs.size === 0) return false;
    this.#keys = {
      ...this.#keys,
      thumbprint,
      certified,
      pems: [...pairs].map(([host, { pem }]) => [host, pem]),
    };
    writeAtomically(this.#directory, "keys.json", JSON.stringify(this.#keys));
    return true;
  }

  get claims(): readonly Claim[] {
    return this.#parsedRoutes().flatMap(({ claims }) => claims);
  }

  get invalid(): readonly InvalidItem[] {
    return this.#parsedRoutes().flatMap(({ invalid }) => invalid);
  }

  /**
   * Recomputes and returns which deployment owns each host. `stored` holds the owners from the store, and is
   * undefined if the store has not been read yet.
   */
  settle(stored: Owners | undefined, nowMs: number): Owners {
    const base = stored ?? this.owners;
    const possiblyStale = this.#unsure ?? [...base.values()].flatMap(({ places }) => Object.values(places));
    const missingRoutes = new Set(possiblyStale.filter((name) => !this.#routes.has(name)));
    // Another controller's clock may have dated a reservation, so the date only identifies the reservation.
    const [now, reservedSince] = [performance.now(), new Map<string, number>()];
    const reservedForMs = (host: string): number => {
      const key = `${host} ${base.get(host)?.unnamedSinceMs}`;
      const since = this.#reservedSince.get(key) ?? now;
      reservedSince.set(key, since);
      return now - since;
    };
    this.owners = settle({
      stored: base,
      before: this.owners,
      claims: this.claims,
      unheard: missingRoutes,
      nowMs,
      reservedForMs,
    });
    this.#reservedSince = reservedSince;
    return this.owners;
  }

  /**
   * Returns the desired proxy state, and saves the routes and host owners so that they survive a controller
   * restart.
   */
  wanted(declaredPems: ReadonlyMap<string, string>): DesiredState {
    writeAtomically(this.#directory, "owners.json", ownersText(this.owners));
    writeAtomically(this.#directory, "routes.json", JSON.stringify([...this.#routes]));
    const { fallbackPem, thumbprint, certified, pems } = this.#keys;
    return desiredStateOf({
      directory: this.#directory,
      listening: this.#listening,
      settings: this.#settings,
      routes: this.#routes,
      claims: this.claims,
      owners: this.owners,
      thumbprint,
      certified: certified && {
        ...certified,
        current: certified.current.filter((host) => !declaredPems.has(host)),
      },
      pems: new Map(pems),
      declaredPems,
      fallbackPem,
    });
  }

  #parsedRoutes() {
    return [...this.#routes].map(([name, route]) => {
      const claimsCache = this.#claimsCache.get(route) ?? claimsOf(name, route, this.#listening);
      this.#claimsCache.set(route, claimsCache);
      return claimsCache;
    });
  }
}
