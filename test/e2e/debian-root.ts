/**
 * A minimal Debian root without Bun, for installing packages as users do. It is built once from Debian's
 * packages and cached outside the clone, with the downloads of apt and npm. Each test writes to its own
 * overlay layer.
 */
import { existsSync } from "node:fs";
import { cp, mkdir, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { mustRun, type Ran, run } from "./binary.ts";
import { cacheDirectory } from "./cache.ts";

const release = "bookworm";
/** Debian's npm pulls in hundreds of packages, so only the long run includes it. */
const packages = isLong ? ["ca-certificates", "git", "npm"] : ["ca-certificates"];
const directory = join(cacheDirectory, [release, ...packages].join("+"));

/** The programs needed to build and run the root. */
export const rootPrograms: readonly string[] = ["mmdebstrap", "unshare", "nsenter", "mount", "ip"];

/** The script of PID 1: it mounts the overlay, makes it the root, and reaps orphans. */
const firstProcess = `
mount -t overlay overlay -o "lowerdir=$1/system,upperdir=$2/upper,workdir=$2/work" "$2/root"
cd "$2/root"
mount --rbind /dev dev
mount --rbind /sys sys
mount -t proc proc proc
mount -t tmpfs tmpfs run
mkdir -p var/lib/muster root/.npm
# Layers of images cannot lie on what is made of layers itself.
mount --bind "$2/data" var/lib/muster
mount --bind "$1/apt" var/cache/apt/archives
mount --bind "$1/npm" root/.npm
pivot_root . mnt
umount --lazy /mnt
touch /run/in-place
while :; do sleep 1; done
`;

export class DebianRoot implements AsyncDisposable {
  readonly #work: string;
  readonly #outer: Bun.Subprocess;
  readonly #pid: number;

  private constructor(work: string, outer: Bun.Subprocess, pid: number) {
    this.#work = work;
    this.#outer = outer;
    this.#pid = pid;
  }

  static async start(): Promise<DebianRoot> {
    await make();
    const work = await mkdtemp(join(tmpdir(), "muster-debian-"));
    for (const name of ["upper", "work", "root", "data"]) await mkdir(join(work, name));
    const namespaces = ["--mount", "--pid", "--net", "--ipc", "--uts", "--fork", "--kill-child"];
    const outer = Bun.spawn(["unshare", ...namespaces, "sh", "-ec", firstProcess, "first", directory, work], {
      stdio: ["ignore", "ignore", "inherit"],
    });
    const started = new DebianRoot(work, outer, await childOf(outer.pid));
    // Until this file exists, the process still has the machine's root.
    await waitFor(
      "the root is in place",
      async () => started.exists("/run/in-place") || notYet("its first process has not said so"),
    );
    await mustRun(["nsenter", `--target=${started.#pid}`, "--net", "ip", "link", "set", "lo", "up"]);
    return started;
  }

  /** Runs a program inside the root, in its own network namespace. */
  run(...words: readonly string[]): Promise<Ran> {
    return run([...this.#enter("--net"), ...words]);
  }

  /** Like `run`, but rejects on a non-zero exit code. */
  mustRun(...words: readonly string[]): Promise<string> {
    return mustRun([...this.#enter("--net"), ...words]);
  }

  /**
   * Runs a command that needs Debian's or npm's servers, in the machine's network. The result includes
   * stderr.
   */
  install(...words: readonly string[]): Promise<string> {
    return mustRun([...this.#enter(), "sh", "-c", 'exec "$@" 2>&1', "install", ...words]);
  }

  /** Copies a file or directory from the machine into the root. */
  async copy(source: string, target: string): Promise<void> {
    await cp(source, this.root + target, { recursive: true });
  }

  async write(target: string, text: string, mode = 0o644): Promise<void> {
    await writeFile(this.root + target, text, { mode });
  }

  read(path: string): Promise<string> {
    return readFile(this.root + path, "utf8");
  }

  exists(path: string): boolean {
    return existsSync(this.root + path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#outer.kill("SIGKILL");
    await this.#outer.exited;
    await waitFor("the root's processes have exited", async () => !existsSync(`/proc/${this.#pid}`));
    await rm(this.#work, { recursive: true, force: true });
  }

  /** The path of the root as seen from the machine. */
  get root(): string {
    return `/proc/${this.#pid}/root`;
  }

  #enter(...namespaces: readonly string[]): readonly string[] {
    const path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    const proxies = Object.entries(process.env).filter(([name]) => /^(https?|no)_proxy$/i.test(name));
    return [
      ...["nsenter", `--target=${this.#pid}`, "--mount", "--pid", "--ipc", "--uts", ...namespaces],
      ...[
        "env",
        "--chdir=/root",
        "--ignore-environment",
        path,
        "HOME=/root",
        "DEBIAN_FRONTEND=noninteractive",
      ],
      ...proxies.map(([name, value]) => `${name}=${value}`),
    ];
  }
}

/** Returns the PID of the process that `unshare` has forked. */
async function childOf(pid: number): Promise<number> {
  let child = 0;
  await waitFor("the root has a PID 1", async () => {
    child = Number((await readFile(`/proc/${pid}/task/${pid}/children`, "utf8")).trim());
    return child !== 0;
  });
  return child;
}

async function make(): Promise<void> {
  const system = join(directory, "system");
  for (const name of ["apt/partial", "npm"]) await mkdir(join(directory, name), { recursive: true });
  if (!existsSync(system)) {
    const aside = `${system}.${process.pid}`;
    try {
      await bootstrapDebian(aside, packages);
      // Install only hard dependencies.
      const settings = 'APT::Install-Recommends "false";\nAcquire::Languages "none";\n';
      await writeFile(join(aside, "etc/apt/apt.conf.d/90little"), settings);
      await rename(aside, system);
    } finally {
      await rm(aside, { recursive: true, force: true });
    }
  }
  for (const name of ["/etc/resolv.conf", "/etc/ssl/certs/ca-certificates.crt"])
    await cp(name, join(system, name), { dereference: true });
}

/** Installs a minimal Debian with these packages into a new directory. */
export async function bootstrapDebian(target: string, included: readonly string[]): Promise<void> {
  // Nothing here needs to survive a power loss.
  const options = ["--quiet", "--variant=minbase", "--dpkgopt=force-unsafe-io", `--include=${included}`];
  await mustRun(["mmdebstrap", ...options, release, target, ...(await debianSources())]);
}

/**
 * Returns this machine's Debian package sources. On other distributions the list is empty, and Debian's own
 * servers are used.
 */
async function debianSources(): Promise<readonly string[]> {
  const format = "$(ORIGIN) deb $(REPO_URI) $(RELEASE) $(COMPONENT)";
  const { out } = await run(["apt-get", "indextargets", "--format", format, "Created-By: Packages"]);
  const lines = out.split("\n").flatMap((line) => /^Debian (deb .*)$/.exec(line)?.[1] ?? []);
  return lines.some((line) => line.split(" ")[2] === release) ? lines : [];
}
