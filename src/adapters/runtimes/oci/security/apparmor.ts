/**
 * The AppArmor profile for containers, used if the kernel has AppArmor enabled, as on Debian and Ubuntu.
 * Capabilities and mounts already enforce its rules for files. These are defense in depth, in case an OCI
 * runtime bug leaves a kernel setting writable.
 */
import { existsSync } from "node:fs";
import { readIfExists } from "../../../../linux/files.ts";
import { runProgram } from "../../../../linux/run-program.ts";
import { isWithin } from "../../../../model/container/tree-path.ts";
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";
import type { Logger } from "../../../../ports/logger.ts";

const profileName = "muster-container";

/** Without an ABI, AppArmor 3 and later may drop the network rules. Earlier versions lack the file. */
const abi = (): string => (existsSync("/etc/apparmor.d/abi/3.0") ? "abi <abi/3.0>," : "");
/** The families that seccomp.ts refuses, except the unnamed AF_DECnet. A 32-bit socketcall(2) bypasses that filter. */
const deniedFamilies = "alg vsock ax25 ipx appletalk netrom rose econet atmsvc irda wanpipe isdn caif".split(
  " ",
);

/**
 * The profile's text. Mounting is denied, because the profile has no `mount` rule. The denied paths are
 * masked or read-only in a container anyway.
 */
const profileText = (name: string): string => `${abi()}
profile ${name} flags=(attach_disconnected,mediate_deleted) {
  file,
  capability,
  network,
  unix,
  dbus,
  signal,
  ptrace,
  umount,

  deny /proc/{kcore,kmem,mem,sysrq-trigger} rwklx,
  deny /proc/{acpi,bus,fs,irq,scsi,sys}/** wklx,
  deny /proc/[^0-9]** w,
  deny /sys/** wklx,
  deny /sys/{firmware,devices/virtual/powercap,kernel/security}/** r,
  ${deniedFamilies.map((family) => `deny network ${family},`).join(" ")}
}
`;

const loadTimeoutMs = 30_000;

export interface AppArmorOptions {
  /** A file that contains Y if AppArmor is enabled. */
  readonly enabled: string;
  /** A file with the names of all profiles that are loaded. */
  readonly profiles: string;
  /** Command line that loads a profile from stdin. */
  readonly parser: readonly [string, ...string[]];
}

export const appArmorDefaults: AppArmorOptions = {
  enabled: "/sys/module/apparmor/parameters/enabled",
  profiles: "/sys/kernel/security/apparmor/profiles",
  parser: ["apparmor_parser", "--replace", "--skip-cache"],
};

export class AppArmor {
  readonly #log: Pick<Logger, "warn">;
  readonly #options: AppArmorOptions;
  readonly #isOn: boolean;
  /** The result of loading the profile. */
  #loading: Promise<boolean> | undefined;
  #isReloading = false;

  constructor({ log }: { readonly log: Pick<Logger, "warn"> }, options = appArmorDefaults) {
    this.#log = log;
    this.#options = options;
    this.#isOn = readIfExists(options.enabled)?.startsWith("Y") === true;
    try {
      // Another release may have loaded the profile. A replacement also applies to the running containers.
      if (this.#isOn && this.#isLoaded()) this.#loading = this.#load();
    } catch {
      // A process that may not list the profiles cannot load one either, which `profileFor` reports.
    }
  }

  /** Returns the profile name for a container, or undefined if none applies or it cannot be loaded. */
  async profileFor(spec: ContainerSpec, capabilities: readonly string[]): Promise<string | undefined> {
    if (!this.#isOn || needsUnconfined(spec, capabilities)) return undefined;
    if (this.#loading !== undefined && (await this.#loading)) await this.#reloadIfMissing();
    this.#loading ??= this.#load();
    return (await this.#loading) ? profileName : undefined;
  }

  /**
   * Loads the profile again if it is missing, and the OCI configuration in `config` names it. The OCI runtime
   * cannot start a process in that container otherwise.
   */
  async restoreFor({ config }: { readonly config: string }): Promise<void> {
    if (this.#isOn && readIfExists(config)?.includes(`"apparmorProfile":"${profileName}"`) === true)
      await this.#reloadIfMissing();
  }

  /** Tools such as `aa-remove-unknown` unload the profiles that have no file under /etc. */
  async #reloadIfMissing(): Promise<void> {
    if (this.#isLoaded()) return;
    if (!this.#isReloading) {
      this.#log.warn(
        "another program unloaded the AppArmor profile; existing containers run without it until you restart them",
        { profile: profileName },
      );
      this.#isReloading = true;
      this.#loading = this.#load().finally(() => (this.#isReloading = false));
    }
    await this.#loading;
  }

  #isLoaded(): boolean {
    return readIfExists(this.#options.profiles)?.includes(`${profileName} (`) === true;
  }

  async #load(): Promise<boolean> {
    const failure = await loadProfile(this.#options.parser, profileName).catch((error: unknown) =>
      String(error),
    );
    if (failure === undefined) return true;
    this.#log.warn("cannot load the AppArmor profile; containers will run without one", { error: failure });
    return false;
  }
}

/**
 * Runs `use` with a copy of the containers' profile, and then unloads the copy. Passes undefined if containers
 * would get no profile either.
 */
export async function withTemporaryProfile<T>(use: (name: string | undefined) => Promise<T>): Promise<T> {
  const { enabled, parser } = appArmorDefaults;
  const name = `muster-doctor-${process.pid}`;
  const isOn = readIfExists(enabled)?.startsWith("Y") === true;
  if (!isOn || (await loadProfile(parser, name)) !== undefined) return use(undefined);
  try {
    return await use(name);
  } finally {
    await runProgram([parser[0], "--remove", "--skip-cache"], {
      input: profileText(name),
      timeoutMs: loadTimeoutMs,
    });
  }
}

/** Returns whether the spec requests privileges that the profile would block. */
function needsUnconfined(
  { privileged, allSystemCalls, mounts = [] }: ContainerSpec,
  capabilities: readonly string[],
): boolean {
  return (
    privileged === true ||
    allSystemCalls === true ||
    capabilities.includes("CAP_SYS_ADMIN") ||
    mounts.some(({ target }) => isWithin(target, "/sys"))
  );
}

/** Loads the profile. Returns an error message, or undefined on success. */
async function loadProfile(parser: AppArmorOptions["parser"], name: string): Promise<string | undefined> {
  const [program] = parser;
  if (Bun.which(program) === null) return `${program} is not installed; it is in the package apparmor`;
  const { exitCode, stderr } = await runProgram(parser, {
    input: profileText(name),
    timeoutMs: loadTimeoutMs,
  });
  return exitCode === 0 ? undefined : stderr.trim();
}
