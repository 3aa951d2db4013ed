/** A node's local policy: workloads that the node refuses to run, whoever requests them. */
import { causeText, type Cause } from "../causes/cause.ts";
import { imageAsWritten, ownImage } from "../images/own-image.ts";
import { pulledName, splitRegistry, splitVersion } from "../images/image-name.ts";
import { machineAccesses, type MachineAccess } from "../permissions/machine-access.ts";
import { isVm, type RuntimeLabel } from "../runtimes/advertised.ts";
import { runtimeKinds, runtimes, type RuntimeKind } from "../runtimes/runtime-table.ts";

export const accessKinds = ["privileged", "paths", "api"] as const;
export type AccessKind = (typeof accessKinds)[number];

/** `emulated` stands for VMs without KVM. */
export const refusableRuntimes = [...runtimeKinds, "emulated"] as const;
export type RefusableRuntime = (typeof refusableRuntimes)[number];

export interface NodePolicy {
  /** Image name patterns, where `*` matches any text: `docker.io/*`, `*:latest`. */
  readonly refuseImages: readonly string[];
  readonly refuseNamespaces: readonly string[];
  readonly refuseAccess: readonly AccessKind[];
  readonly refuseRuntimes?: readonly RefusableRuntime[] | undefined;
}

/**
 * The policy values that refuse each kind of host access. `privileged`: more privileges than a normal
 * container. `paths`: host files. `api`: a socket to the agent.
 */
const accessRules: Readonly<Record<MachineAccess, readonly AccessKind[]>> = {
  program: ["privileged", "paths"],
  runtime: ["privileged", "paths"],
  privileged: ["privileged", "paths"],
  capabilities: ["privileged"],
  "system-calls": ["privileged"],
  devices: ["privileged", "paths"],
  network: ["privileged"],
  pid: ["privileged", "paths"],
  ipc: ["privileged", "paths"],
  csi: ["paths"],
  paths: ["paths"],
  "network-volumes": ["paths"],
  api: ["api"],
  snapshots: [],
  reach: [],
  "host-gateway": [],
};

interface Workload {
  readonly images: readonly string[];
  readonly namespace: string;
  readonly access?: readonly string[] | undefined;
  readonly runtime?: RuntimeKind;
}

/** Returns the human-readable reason why the policy refuses the workload, or undefined if it allows it. */
export function policyRefusal(
  { refuseImages, refuseNamespaces, refuseAccess, refuseRuntimes = [] }: NodePolicy,
  { images, namespace, access = [], runtime = "runc" }: Workload,
  own: readonly RuntimeLabel[] = [],
): Cause | undefined {
  if (refuseNamespaces.includes(namespace)) return causeText("namespace-refused", { namespace });
  const refused = refusingEntry(refuseRuntimes, runtime, own);
  if (refused !== undefined)
    return refused === "emulated"
      ? causeText("emulation-refused")
      : causeText("runtime-refused", { runtime: refused });
  const denied = machineAccesses.find(
    (one) => access.includes(one) && accessRules[one].some((word) => refuseAccess.includes(word)),
  );
  if (denied !== undefined) return causeText("access-refused", { access: denied });
  const image = images.find((name) => refuseImages.some((pattern) => isNamedBy(pattern, name)));
  return image === undefined ? undefined : causeText("image-refused", { image });
}

/** Returns the labels without the runtimes that the policy refuses. */
export function acceptedRuntimes(
  refused: readonly RefusableRuntime[],
  own: readonly RuntimeLabel[],
): readonly RuntimeLabel[] {
  return own.filter(
    (label) =>
      label === "kvm" ||
      label === "emulated" ||
      label === "cdi" ||
      refusingEntry(refused, label, own) === undefined,
  );
}

/** Returns the entry that refuses a runtime. `vm` covers unikernels, and `containerd` covers its shims. */
function refusingEntry(
  refused: readonly RefusableRuntime[],
  kind: RuntimeKind,
  own: readonly RuntimeLabel[],
): RefusableRuntime | undefined {
  return refused.find((entry) =>
    entry === "emulated"
      ? isVm(kind) && !own.includes("kvm")
      : entry === kind || entry === runtimes[kind].adapter,
  );
}

function isNamedBy(pattern: string, image: string): boolean {
  // The node's own Muster image (`ownImage`) belongs to no registry, so the pattern is not qualified with one.
  const wanted = (image === ownImage ? pattern : anchoredPattern(pattern))
    .split("*")
    .map((part) => part.replaceAll(/[.\\[\]()+?^$|{}]/g, "\\$&"))
    .join(".*");
  const matcher = new RegExp(`^${wanted}$`);
  return (image === ownImage ? [image, imageAsWritten(image)] : spellingsOf(image)).some((spelling) =>
    matcher.test(spelling),
  );
}

/** Qualifies the pattern with its registry, unless it starts with `*`. */
function anchoredPattern(pattern: string): string {
  if (pattern.startsWith("*")) return pattern.replace(/^[^/]*(?=\/)/, (host) => host.toLowerCase());
  return pulledName(pattern).replace(/^([^/]+)\/library\/\*$/, "$1/*");
}

/**
 * Returns every spelling of the image that a pattern may match. A pattern without a tag matches all tags, and
 * an image without a tag is `latest`.
 */
function spellingsOf(image: string): readonly string[] {
  const { name, digest, tag = digest === undefined ? "latest" : undefined } = splitVersion(image);
  const { registry, repository } = splitRegistry(name);
  const tags = tag === undefined ? [""] : ["", `:${tag}`];
  const digests = digest === undefined ? [""] : ["", `@${digest}`];
  return [pulledName(name), `${registry}/${repository}`].flatMap((fullName) =>
    tags.flatMap((tagged) => digests.map((pinned) => fullName + tagged + pinned)),
  );
}
