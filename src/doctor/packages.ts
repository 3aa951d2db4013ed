/** Maps missing programs to the install commands of each distribution. */
import { loadModulesCommand, withCommands } from "./advice.ts";

export type Need =
  "apparmor" | "runtime" | "conmon" | "catatonit" | "nft" | "ip" | "unshare" | "time" | "wg" | "wireguard-go";

interface Packaging {
  /** Values of ID and ID_LIKE in os-release(5). */
  readonly ids: readonly string[];
  readonly install: readonly string[];
  /** Makes `install` fail instead of removing a conflicting package. Only apt needs such a flag. */
  readonly noRemove?: string;
  /** The shell command that installs packages without prompts. */
  readonly unattended: string;
  readonly names: Readonly<Record<Need, string>>;
}

const names = {
  apparmor: "apparmor",
  runtime: "runc",
  conmon: "conmon",
  catatonit: "catatonit",
  nft: "nftables",
  ip: "iproute2",
  unshare: "util-linux",
  time: "chrony",
  wg: "wireguard-tools",
  "wireguard-go": "wireguard-go",
} as const;

/** Skips an unavailable package: RHEL 9 has the optional catatonit in a repository that is off by default. */
const unattendedDnf = "dnf install -y --setopt=strict=0";

const packagings: readonly Packaging[] = [
  {
    ids: ["debian", "ubuntu", "raspbian"],
    install: ["apt-get", "install"],
    noRemove: "--no-remove",
    // A new cloud machine often runs its first upgrade, which holds the lock.
    // Debian 12's wireguard-tools recommends a kernel.
    unattended:
      "apt-get update; DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 --no-remove --no-install-recommends install -y",
    names: { ...names, time: "systemd-timesyncd" },
  },
  {
    // Red Hat systems dropped runc in release 10, and have had crun since release 8.
    ids: ["fedora", "rhel", "centos", "rocky", "almalinux"],
    install: ["dnf", "install"],
    unattended: unattendedDnf,
    names: { ...names, runtime: "crun", ip: "iproute" },
  },
  {
    ids: ["amzn"],
    install: ["dnf", "install"],
    unattended: unattendedDnf,
    names: { ...names, ip: "iproute" },
  },
  {
    ids: ["suse", "opensuse", "sles"],
    install: ["zypper", "install"],
    unattended: "zypper -n install",
    names,
  },
  { ids: ["arch"], install: ["pacman", "-S"], unattended: "pacman -S --needed --noconfirm", names },
  { ids: ["alpine"], install: ["apk", "add"], unattended: "apk add", names },
];

/** Parses os-release(5) and returns ID followed by the ID_LIKE values. */
export function distributionIds(osRelease: string): readonly string[] {
  const field = (name: string): string =>
    new RegExp(`^${name}=["']?([^"'\n]*)`, "m").exec(osRelease)?.[1]?.trim() ?? "";
  return [field("ID"), ...field("ID_LIKE").split(/\s+/)].filter((id) => id !== "");
}

/** Returns a hint on how to load or install missing kernel modules. */
export function modulesAdvice(
  distribution: readonly string[],
  kernelRelease: string,
  modules: readonly string[],
): string {
  const loadOr = (remedy: string): string =>
    withCommands(`run as root (if a module is missing, ${remedy})`, [loadModulesCommand(modules)]);
  const [id = ""] = distribution;
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  if (id === "ubuntu") return loadOr(`apt-get install --no-remove linux-modules-extra-${kernelRelease}`);
  if (distribution.includes("debian"))
    return loadOr(`apt-get install --no-remove linux-image-${architecture}, and boot that kernel`);
  if (distribution.some((one) => one === "fedora" || one === "rhel"))
    return loadOr("dnf install kernel-modules, and reboot");
  return loadOr("use a kernel with these modules");
}

/**
 * Returns one install command for all needs, such as `dnf install crun conmon`. For an unknown
 * distribution, returns a sentence that lists the packages.
 */
export function installAdvice(distribution: readonly string[], needs: readonly Need[]): string {
  const packaging = packagingOf(distribution);
  const wanted = [...new Set(needs.map((need) => (packaging?.names ?? names)[need]))];
  if (packaging === undefined) return `install with this system's package manager: ${wanted.join(", ")}`;
  return [packaging.install, packaging.noRemove ?? [], wanted].flat().join(" ");
}

/** A time daemon could replace the machine's own, so it is left out. */
const unattendedNeeds: readonly Need[] = [
  "runtime",
  "conmon",
  "catatonit",
  "nft",
  "ip",
  "unshare",
  "wg",
  "wireguard-go",
  "apparmor",
];

/**
 * Returns a script that installs the packages that the findings advise, or undefined if there are none or the
 * distribution is unknown. The advice only selects from known names, and is never run itself.
 */
export function unattendedInstall(
  distribution: readonly string[],
  findings: readonly { readonly advice?: string }[],
): { readonly packages: readonly string[]; readonly script: string } | undefined {
  const packaging = packagingOf(distribution);
  if (packaging === undefined) return undefined;
  const advised = findings
    .flatMap(({ advice = "" }) => advice.split(packaging.install.join(" ")).slice(1))
    .flatMap((text) => text.split(/[ ;]/));
  const missing = unattendedNeeds
    .map((need) => packaging.names[need])
    .filter((name) => advised.includes(name));
  if (missing.length === 0) return undefined;
  // Registries need the certificates, which minimal systems lack and no check covers.
  const packages = [...missing, "ca-certificates"];
  return { packages, script: `${packaging.unattended} ${packages.join(" ")}` };
}

function packagingOf(distribution: readonly string[]): Packaging | undefined {
  return distribution
    .map((id) =>
      packagings.find(({ ids }) => ids.some((known) => id === known || id.startsWith(`${known}-`))),
    )
    .find((found) => found !== undefined);
}
