/**
 * Client-side routes, stored in the URL fragment, such as `#/shop/web/logs?replica=1`. The server never sees
 * the fragment.
 */
import type { Named } from "../page-messages.ts";

const tabs = ["story", "logs", "shell"] as const;
export type Tab = (typeof tabs)[number];

/**
 * The replica and container of a log or shell. Without `replica`, a log shows all replicas and a shell uses
 * any running replica.
 */
export interface Choice {
  readonly replica?: number | undefined;
  readonly container?: string | undefined;
  /** Whether to show the last failed run instead of the current replicas. */
  readonly previous?: boolean | undefined;
  readonly version?: number | undefined;
}

export interface Route extends Choice {
  /** The deployment, as `NAMESPACE/NAME`. */
  readonly deployment: string;
  readonly tab: Tab;
}

export const fleetHref = "#/";

export function hrefOf(deployment: string, tab: Tab = "story", choice: Choice = {}): string {
  const query = new URLSearchParams();
  if (choice.replica !== undefined) query.set("replica", `${choice.replica}`);
  if (choice.container !== undefined) query.set("container", choice.container);
  if (choice.version !== undefined) query.set("version", `${choice.version}`);
  if (choice.previous === true) query.set("previous", "true");
  return `#/${deployment}${tab === "story" ? "" : `/${tab}`}${query.size === 0 ? "" : `?${query}`}`;
}

/** Parses a URL fragment. Returns undefined unless it selects a deployment. */
export function routeOf(hash: string): Route | undefined {
  const [, deployment, tab, search] =
    /^#\/([\w-][\w.-]*\/[\w-][\w.-]*)(?:\/(\w*))?(?:\?(.*))?$/.exec(hash) ?? [];
  if (deployment === undefined) return undefined;
  const query = new URLSearchParams(search);
  const count = (name: string) =>
    /^\d{1,9}$/.test(query.get(name) ?? "") ? Number(query.get(name)) : undefined;
  return {
    deployment,
    tab: tabs.find((one) => one === tab) ?? "story",
    replica: count("replica"),
    version: count("version"),
    container: query.get("container") ?? undefined,
    previous: query.get("previous") === "true",
  };
}

/** A namespace cannot contain `@`, so the route of a node never looks like that of a deployment. */
export function nodeHref(name: string): string {
  return `#/@${name}`;
}

/** Returns the name of the node whose page the URL fragment selects. */
export function nodeOf(hash: string): string | undefined {
  return /^#\/@([\w.-]+)$/.exec(hash)?.[1];
}

export function releasesHref({ namespace, name }: Named): string {
  return `#/${namespace}/@${name}`;
}

/** Returns the application whose page the URL fragment selects. */
export function applicationOf(hash: string): Named | undefined {
  const [, namespace, name] = /^#\/([\w.-]+)\/@([\w.-]+)$/.exec(hash) ?? [];
  return namespace === undefined || name === undefined ? undefined : { namespace, name };
}
