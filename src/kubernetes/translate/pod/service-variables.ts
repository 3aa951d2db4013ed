/** Service variables such as `DB_SERVICE_HOST`, and the Services whose variables a container mentions. */
import type { Container, Service } from "kubernetes-types/core/v1";

/** Returns the names of the Services whose variables appear in the container, other than as a definition. */
export function linkedServicesOf({ env = [], ...container }: Container): readonly string[] {
  const words = JSON.stringify([container, env.map(({ value }) => value)]).match(/[A-Z][A-Z\d_]*/g) ?? [];
  const names = words.flatMap(
    (word) => /^(\w{1,63})_(SERVICE_(HOST|PORT)|PORT_\d+_(TCP|UDP))/.exec(word)?.[1] ?? [],
  );
  return [...new Set(names)]
    .map((name) => name.toLowerCase().replaceAll("_", "-"))
    .filter((name) => name !== "kubernetes");
}

/** The host is the Service's name, because its address differs between nodes. A kept template lacks `NAME_PORT`. */
export function serviceVariablesOf(
  { metadata, spec }: Service = {},
  isKept = false,
): readonly (readonly [string, string])[] {
  const { ports = [], clusterIP, type } = spec ?? {};
  if (ports[0] === undefined || clusterIP === "None" || type === "ExternalName") return [];
  const host = metadata?.name ?? "";
  const values: Record<string, string | number> = { SERVICE_HOST: host, SERVICE_PORT: ports[0].port };
  for (const { name, port, protocol = "TCP" } of ports) {
    const [link, scheme] = [`PORT_${port}_${protocol}`, protocol.toLowerCase()];
    if (name) values[`SERVICE_PORT_${name}`] = port;
    if (!isKept) values["PORT"] ??= `${scheme}://${host}:${port}`;
    values[link] = `${scheme}://${host}:${port}`;
    Object.assign(values, { [`${link}_PROTO`]: scheme, [`${link}_PORT`]: port, [`${link}_ADDR`]: host });
  }
  return Object.entries(values).map(([key, value]) => [
    `${host}_${key}`.toUpperCase().replaceAll("-", "_"),
    `${value}`,
  ]);
}
