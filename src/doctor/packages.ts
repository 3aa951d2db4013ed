/** Maps missing programs to the install commands of each distribution. */

export type Need =
  "apparmor" | "runtime" | "conmon" | "catatonit" | "nft" | "ip" | "unshare" | "time" | "wg" | "wireguard-go";

interface Packaging {
  /** Values of ID and ID_LIKE in os-release(5). */
  readonly ids: readonly string[];
  readonly install: readonly string[];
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

const packagings: readonly Packaging[] = [
  {
    ids: ["debian", "ubuntu", "raspbian"],
    install: ["apt-get", "install"],
    names: { ...names, time: "systemd-timesyncd" },
  },
  {
    // Red Hat systems dropped runc in release 10, and have had crun since release 8.
    ids: ["fedora", "rhel", "centos", "rocky", "almalinux"],
    install: ["dnf", "install"],
    names: { ...names, runtime: "crun", ip: "iproute" },
  },
  { ids: ["amzn"], install: ["dnf", "install"], names: { ...names, ip: "iproute" } },
  { ids: ["suse", "opensuse", "sles"], install: ["zypper", "install"], names },
  { ids: ["arch"], install: ["pacman", "-S"], names },
  { ids: ["alpine"], install: ["apk", "add"], names },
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
  const load = `modprobe -a ${modules.join(" ")}`;
  const [id = ""] = distribution;
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  if (id === "ubuntu") return `${load}; if that fails: apt-get install linux-modules-extra-${kernelRelease}`;
  if (distribution.includes("debian"))
    return `${load}; if that fails: apt-get install linux-image-${architecture}, and boot that kernel`;
  if (distribution.some((one) => one === "fedora" || one === "rhel"))
    return `${load}; if that fails: dnf install kernel-modules, and reboot`;
  return `${load}; if that fails, use a kernel with these modules`;
}

/**
 * Returns one install command for all needs, such as `apt-get install runc conmon`. For an unknown
 * distribution, returns a sentence that lists the packages.
 */
export function installAdvice(distribution: readonly string[], needs: readonly Need[]): string {
  const packaging = distribution
    .map((id) =>
      packagings.find(({ ids }) => ids.some((known) => id === known || id.startsWith(`${known}-`))),
    )
    .find((found) => found !== undefined);
  const wanted = [...new Set(needs.map((need) => (packaging?.names ?? names)[need]))];
  if (packaging === undefined) return `install with this system's package manager: ${wanted.join(", ")}`;
  return [...packaging.install, ...wanted].join(" ");
}
