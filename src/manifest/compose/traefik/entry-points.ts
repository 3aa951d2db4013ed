/**
 * Determines the public port of each Traefik entrypoint. The source is the project's Traefik service if it
 * has one, and otherwise conventional names such as `web` and `websecure`.
 */
import { expectNamed } from "../files/expect.ts";
import { Report } from "../files/report.ts";
import { memberOf, textOf, type MapTree, type Tree } from "../files/tree.ts";
import { portsOf } from "../networks/port-lists.ts";
import { writtenOf } from "../services/programs.ts";
import { isFalse, isTrue } from "./labels.ts";

export interface EntryPoint {
  readonly name: string;
  /** The port that is published on all addresses. Undefined if the entrypoint is not known to be public. */
  readonly port: number | undefined;
  /** The middlewares that precede those of each router, separated by commas. */
  readonly middlewares: string;
  /** True if the entrypoint applies TLS options, or middlewares that cannot be determined, to all routers. */
  readonly isGuarded: boolean;
  readonly redirects: boolean;
}

export interface Traefik {
  /** Resolves entrypoints by name. An empty list gives the default entrypoints. */
  entryPoints(names: readonly string[]): readonly EntryPoint[];
  /**
   * True if Traefik runs with `exposedByDefault=false`, so that a service needs the label
   * `traefik.enable=true`.
   */
  readonly needsEnabling: boolean;
  /** True if the project shows the middlewares of all entrypoints. */
  readonly isKnown: boolean;
}

const usualPorts = new Map([
  ...["web", "http"].map((name) => [name, 80] as const),
  ...["websecure", "web-secure", "websecured", "https"].map((name) => [name, 443] as const),
]);

export function isTraefik(service: Tree): boolean {
  return /(?:^|\/)traefik(?:[:@]|$)/.test(textOf(memberOf(service, "image")) ?? "");
}

export function traefikOf(services: readonly MapTree[], disabled: readonly Tree[]): Traefik {
  const own = services.filter(isTraefik);
  // The routers rely on the middlewares of the entrypoints, even if a profile disables Traefik.
  const guarding = own.length > 0 ? own : disabled.filter(isTraefik);
  const all = own.map((service) => ({ settings: settingsOf(service), outside: outsidePorts(service) }));
  const named = (name: string): EntryPoint => {
    const usual = usualPorts.get(name);
    const has = (key: RegExp): boolean =>
      all.some(({ settings }) =>
        [...settings.keys()].some((one) => one.startsWith(`entrypoints.${name}.`) && key.test(one)),
      );
    const ports = all.map(({ settings, outside }) => {
      const address = settings.get(`entrypoints.${name}.address`);
      // Without an address flag, the entrypoint is configured in a file, so assume its conventional port.
      if (address === undefined) return usual !== undefined && outside.has(usual) ? usual : undefined;
      return outside.of(Number(/^(?:0\.0\.0\.0|\[::\])?:(\d+)(?:\/tcp)?$/.exec(address)?.[1]));
    });
    // If the project has several Traefik services, the port is known only if they all agree.
    const port = all.length === 0 ? usual : new Set(ports).size === 1 ? ports[0] : undefined;
    const lists = new Set(guarding.map((service) => middlewaresAt(name, service)));
    const [middlewares = ""] = lists;
    return {
      name,
      port,
      middlewares,
      isGuarded: has(/\.http\.tls\.options/) || lists.size > 1 || lists.has(undefined),
      redirects: has(/\.http\.redirections\./),
    };
  };
  const namesWith = (key: string, isSo: (value: string) => boolean): readonly string[] =>
    all.flatMap(({ settings }) =>
      [...settings].flatMap(([one, value]) => {
        const [section, name = "", last] = one.split(".");
        return section === "entrypoints" && last === key && isSo(value) ? [name] : [];
      }),
    );
  const fallbacks = [namesWith("asdefault", isTrue), namesWith("address", () => true), ["web", "websecure"]];
  return {
    entryPoints: (names) => ([names, ...fallbacks].find(({ length }) => length > 0) ?? []).map(named),
    isKnown: guarding.length > 0 && !guarding.some(mayReadFile),
    needsEnabling: all.some(({ settings }) =>
      ["docker", "swarm"].some((provider) => isFalse(settings.get(`providers.${provider}.exposedbydefault`))),
    ),
  };
}

/** Returns whether Traefik may take its static configuration from a file, which overrides all flags. */
function mayReadFile(service: Tree): boolean {
  const mounts = ["volumes", "configs"].flatMap((key) => memberOf(service, key) ?? []).map(writtenOf);
  const keys = settingLinesOf(service).map(([key]) => key);
  return (
    keys.length === 0 ||
    keys.includes("configfile") ||
    ["build", "env_file", "volumes_from"].some((key) => memberOf(service, key)) ||
    /traefik\.(?:ya?ml|toml)|\/(?:etc(?:\/traefik)?|\.config)\/?[":]/.test(JSON.stringify(mounts))
  );
}

/** Returns undefined if a name is empty, as after an unset variable. A repeated flag extends the list. */
function middlewaresAt(entryPoint: string, service: Tree): string | undefined {
  const names = settingLinesOf(service)
    .filter(([key]) => key.startsWith(`entrypoints.${entryPoint}.http.middlewares`))
    .flatMap(([, value]) => value.split(",").map((name) => name.trim()));
  return names.includes("") ? undefined : names.join();
}

/**
 * Returns Traefik's settings from its flags and environment variables, with lower-case keys. Errors are
 * discarded here, because they are reported when the service is translated.
 */
export function settingsOf(service: MapTree): ReadonlyMap<string, string> {
  return new Map(settingLinesOf(service));
}

function settingLinesOf(service: Tree): readonly (readonly [key: string, value: string])[] {
  const command = memberOf(service, "command");
  const line = (command?.kind === "list" ? command.items : [command])
    .map((word) => textOf(word) ?? "")
    .join(" ");
  const flags = [
    ...line
      .toLowerCase()
      .replace(/["']/g, "")
      .replace(/ ?, ?(?!-)/g, ",")
      .matchAll(/--([\w.[\]-]+)(?:=(\S*)|\s+(?!-)(\S+))?/g),
  ];
  const variables = expectNamed(memberOf(service, "environment"), new Report()).filter(([name]) =>
    name.startsWith("TRAEFIK_"),
  );
  return [
    ...variables.map(
      ([name, text]) =>
        [name.slice("TRAEFIK_".length).toLowerCase().replaceAll("_", "."), text?.value ?? ""] as const,
    ),
    ...flags.map(([, key = "", joined, apart]) => [key, joined ?? apart ?? "true"] as const),
  ];
}

function outsidePorts(service: MapTree): {
  has(port: number): boolean;
  of(inside: number): number | undefined;
} {
  if (textOf(memberOf(service, "network_mode")) === "host")
    return { has: () => true, of: (inside) => inside || undefined };
  const open = new Map<number, number>();
  for (const { value } of portsOf(memberOf(service, "ports"), new Report())) {
    if (typeof value === "string" || Array.isArray(value)) continue;
    const [container, published, local, address, protocol] = [
      "container",
      "published",
      "local",
      "address",
      "protocol",
    ].map((key): unknown => Reflect.get(value, key));
    if (Reflect.get(value, "public") === "false") continue;
    if (local === undefined && address === undefined && protocol === "tcp" && Number(published) > 0)
      open.set(Number(container), Number(published));
  }
  return { has: (port) => [...open.values()].includes(port), of: (inside) => open.get(inside) };
}
