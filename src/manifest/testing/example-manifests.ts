/** Builds a valid manifest around the documented example of a field. */
import { everyField, manualOfSpec, type FieldManual } from "../manual.ts";

/** Sibling fields that an example needs in order to be valid. */
const companions: readonly { readonly below: RegExp; readonly text: Readonly<Record<string, string>> }[] = [
  {
    below: /\.probes\.\w+\.(initialDelay|stopTimeout|period|timeout|successThreshold|failureThreshold)$/,
    text: { tcp: "80", period: "10s" },
  },
  { below: /\.ports\.(local|address|direct|public)$/, text: { published: "8080" } },
  { below: /^aliases\.ports\.public$/, text: { published: "[30080]" } },
  { below: /\.files\.(path|mode|owner)$/, text: { content: "x" } },
  { below: /\.mounts\.(target|readOnly|cache|perReplica|shared|subpath|bare)$/, text: { volume: "data" } },
  { below: /\.mounts\.(memory|size)$/, text: { scratch: "work" } },
  { below: /\.files\.binary$/, text: { content: "/u0A" } },
  { below: /\.startsBefore$/, text: { name: "proxy", sidecar: "true" } },
  { below: /\.sidecar$/, text: { name: "proxy" } },
  { below: /\.files\.reload$/, text: { from: "web.conf" } },
  { below: /\.mounts\.(propagation|create|bindType|group)$/, text: { bind: "/srv" } },
  { below: /\.mounts\.groupChange$/, text: { volume: "data", group: "1" } },
  { below: /^hosts\.(?!redirectTo)/, text: { port: "80" } },
  { below: /\.mounts\.exec$/, text: { tmpfs: "64Mi" } },
  { below: /^hosts\.listen$/, text: { protocol: "tls" } },
  { below: /^job\.concurrentRuns$/, text: { schedule: "0 2 * * *" } },
  { below: /^disruption\.(evictUnready|with)$/, text: { maxUnavailable: "1" } },
  { below: /^scale\./, text: { min: "0", max: "10", cpu: "60%" } },
  { below: /^oneOff\.replica$/, text: { from: "wiki" } },
];

/** Returns a minimal manifest that contains the field's example. */
export function manifestWith(field: FieldManual): string {
  const keys = field.path.split(".");
  let text = field.example;
  for (let depth = keys.length - 1; depth >= 0; depth -= 1) {
    const parentPath = keys.slice(0, depth).join(".");
    const parent = everyField(manualOfSpec()).find(({ path }) => path === parentPath);
    const members = new Map<string, string>();
    for (const one of parent?.fields ?? manualOfSpec())
      if (one.isRequired) members.set(one.name, one.example);
    for (const { below, text: beside } of companions)
      if (depth === keys.length - 1 && below.test(field.path))
        for (const [name, value] of Object.entries(beside)) members.set(name, value);
    if (depth === 0 && /\.(envFrom|configSet)$/.test(field.path)) members.set("configSets", "{settings: []}");
    if (depth === 0 && field.path === "update.partition") members.set("ordinals", "ordered");
    if (keys[depth] === "remote") members.set("volume", "data");
    if (/mounts\.(from|snapshot)$/.test(field.path) && depth === 0) members.set("job", "{}");
    if (field.path.endsWith("mounts.from") && keys[depth] === "from") members.set("volume", "data");
    if (depth > 0 && keys[depth] === "csi") members.set("volume", "data");
    if (depth === 0 && keys[0] === "scale")
      members.set("containers", "[{image: nginx, resources: {cpu: 1}}]");
    if (depth === 0 && keys[0] === "csi")
      members
        .set("place", "{everywhere: true}")
        .set("containers", "[{name: node, image: d, privileged: true}, {name: controller, image: d}]");
    if (depth === 0 && keys[0] === "floatingIp") members.set("network", "host");
    if (depth === 0 && keys[0] === "oneOff")
      members.set("restart", "never").set("containers", "[{name: web, image: nginx}]");
    if (depth === 0 && ["vm", "warm"].includes(keys[0] ?? ""))
      members.set("runtime", "vm").set("containers", "[{name: web, image: nginx, ports: [80]}]");
    if (
      depth === 0 &&
      ["copies", "storage", "failover", "syncEvery", "verifyEvery", "writeThrough"].includes(keys[0] ?? "")
    )
      members.set("copies", "2").set("containers", '[{image: postgres, mounts: ["data:/data"]}]');
    members.set(keys[depth] ?? "", text);
    const map = `{${[...members].map(([name, value]) => `${name}: ${value}`).join(", ")}}`;
    const first = ["sidecar", "startsBefore"].includes(field.name) ? "{name: main, image: nginx}, " : "";
    text = parent?.isList === true ? `[${first}${map}]` : map;
  }
  return text;
}
