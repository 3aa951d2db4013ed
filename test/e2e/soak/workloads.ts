/** The applications of the soak test, and the changes that their users make. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { switchAddress4 } from "../../../src/lab/switch.ts";
import { GitRepository } from "../../git-repository.ts";
import { KubernetesApi } from "../../kubernetes-clients.ts";
import { notYet, waitFor } from "../../wait-for.ts";
import { binaryPath, mustRun } from "../binary.ts";
import { databaseImage } from "../database-image.ts";
import { pushExampleImages } from "../example-images.ts";
import { registryHost, type Fleet } from "../fleet.ts";
import { onSwitch } from "../floating-lab.ts";
import { release } from "../guestbook-chart.ts";
import { defaultProxyTag, type IngressLab } from "../ingress-lab.ts";
import { labOf } from "../replicated-lab.ts";
import { drainOnTerm } from "../requests.ts";
import { Forum } from "./forum.ts";
import { natMachine, servers } from "./machines.ts";

export const floatingAddress = "10.99.7.7";
export const services = ["site", "book", "forum", "sleeper", "vm", "home"] as const;
export type Service = (typeof services)[number];
export const hostOf = (service: Service): string => `${service}.example.org`;
/** The deployments with a replicated volume, by the service that writes to them. */
export const volumesOf = { book: ["default/volume--db"], forum: ["forum/sql", "forum/volume--uploads"] };
export const replicated = Object.values(volumesOf).flat();

const image = "busybox:1.37";
const runsPort = 9001;
const patience = "--timeout=10m";

/** These settings promise at most one run for each due time. The pause lets faults meet an active run. */
const cronJob = {
  name: "cron",
  image,
  command: ["sh", "-ec", `echo $MUSTER_DUE | nc ${switchAddress4} ${runsPort}; sleep 15`],
  guarantee: "exclusive",
  job: { schedule: "* * * * *", tries: 1 },
};

function webServer(name: Service, page: string, fields: object): object {
  return {
    name,
    image,
    command: ["sh", "-c", `${drainOnTerm}; echo ${page} >/tmp/index.html; httpd -f -p 80 -h /tmp & wait`],
    ports: [80],
    hosts: [hostOf(name)],
    probes: { readiness: { tcp: 80, period: "2s" } },
    ...fields,
  };
}

export class Workloads {
  /** The page of `site` shows the number of its commit. */
  commits = 0;
  /** The page of `book` shows the version of its Helm release. */
  helmVersion = 1;
  readonly helmFailures: string[] = [];
  /** Each pod of `queue` reports its version when it starts. */
  queueVersion = 1;
  /** The updates of `queue` that replaced ready pods in a wrong order. */
  readonly misorderedUpdates: string[] = [];
  readonly repository: GitRepository;
  readonly forum: Forum;
  readonly #lab: IngressLab;
  readonly #fleet: Fleet;
  readonly #runsFile: string;
  readonly #daemons: readonly Bun.Subprocess[];

  /** Starts two daemons on the switch: a Git server, and a recorder of the starts of `cron` and `queue`. */
  constructor(lab: IngressLab) {
    const { fleet } = lab;
    this.#lab = lab;
    this.#fleet = fleet;
    this.repository = new GitRepository(join(fleet.directory, "shop"));
    this.forum = new Forum(fleet, hostOf("forum"));
    this.#runsFile = join(fleet.directory, "runs");
    writeFileSync(this.#runsFile, "");
    this.#daemons = [
      [
        "git",
        "daemon",
        "--export-all",
        "--timeout=60",
        "--init-timeout=60",
        `--base-path=${fleet.directory}`,
      ],
      ["socat", "-u", "-T60", `TCP-LISTEN:${runsPort},fork`, `OPEN:${this.#runsFile},append`],
    ].map((words) => Bun.spawn(onSwitch(fleet, ...words), { stdio: ["ignore", "ignore", "ignore"] }));
  }

  async close(): Promise<void> {
    for (const daemon of this.#daemons) daemon.kill();
    await Promise.all(this.#daemons.map(({ exited }) => exited));
  }

  /** Installs the ingress, the forum, and GitOps with a site and a cron job, through the CLI of the base release. */
  async installOld(program: string): Promise<void> {
    await this.#lab.pushProxy(await defaultProxyTag(program));
    await this.#lab.pushProxy();
    await pushExampleImages(this.#fleet, {
      [`library/${image}`]: { settings: [] },
      "library/guestbook:1": { ...databaseImage(["postgresql"]), directories: { data: 999, www: 999 } },
      "git:1": { programs: { git: "git" }, settings: [] },
    });
    for (const service of services) await this.#lab.point(hostOf(service), servers);
    await this.commit();
    const add = (...words: readonly string[]): Promise<string> =>
      mustRun([program, "add", ...words, patience], this.#fleet.environment("n1"));
    await add("entrance", "mail=ann@example.org", ...this.#lab.authorityParameters);
    const source = [`repository=git://${switchAddress4}/shop`, `git-image=${registryHost}/git:1`];
    await add("gitops", "-n", "shop", "every=10s", ...source);
    await this.forum.install(program, "old");
  }

  /** Updates the add-ons, and installs the remaining workloads. */
  async installNew(): Promise<void> {
    for (const addon of ["gitops -n shop", "ingress", `floating-ip address=${floatingAddress}`])
      await this.#fleet.text("n1", "add", ...addon.split(" "), patience);
    await this.forum.install(binaryPath, "wanted");
    await this.#lab.apply(webServer("sleeper", "sleeper", { scale: { min: 0, idle: "5s" } }));
    await this.#lab.apply(webServer("home", "home", { place: { on: [`node=${natMachine}`] } }));
    await this.#withApi("n1", async (api) => {
      const web = { image: "guestbook:1", replicas: 2, prelude: drainOnTerm, host: hostOf("book") };
      for (const name of ["vm", "queue"])
        await api.kubectl(["apply", "-f", join(import.meta.dir, `../testdata/${name}.yaml`)]);
      await api.helm(release("install", "default", { ...web, database: true, storageClass: "replicated" }));
    });
  }

  async commit(): Promise<void> {
    this.commits += 1;
    await this.repository.commit({
      "site.json": JSON.stringify(webServer("site", `commit ${this.commits}`, { replicas: 2 })),
      "cron.json": JSON.stringify(cronJob),
    });
  }

  /** Changes a Secret and a Deployment. Helm does not wait, so the rollout meets the next faults. */
  async upgradeRelease(machine: string): Promise<void> {
    const version = ++this.helmVersion;
    const upgrade = release("upgrade", "default", { version, greeting: `hello-${version}` });
    await waitFor(`Helm upgrades to version ${version}`, () =>
      this.#withApi(machine, async (api) => {
        const { code, errors } = await api.run(["helm", ...upgrade.filter((word) => word !== "--wait")]);
        if (code === 0) return true;
        this.helmFailures.push(errors);
        console.log(`helm through ${machine}: ${errors.trim()}`);
        // Helm leaves a revision pending if it cannot record the outcome.
        if (errors.includes("another operation")) await api.run("helm rollback book");
        return notYet(errors);
      }),
    );
  }

  /** Checks that the last update went from the highest pod down. A pod that was not ready may go first. */
  async checkUpdateOrder(machine: string): Promise<void> {
    const order = this.startOrder(this.queueVersion);
    if (this.queueVersion === 1 || order.join() === "2,1,0") return;
    const key = { namespace: "default", name: "queue" };
    const query = { follow: false, sinceIndex: 0, signal: new AbortController().signal };
    const events = await waitFor("the events of queue are read", () =>
      Array.fromAsync(this.#fleet.client(machine).events(key, query)).catch((error: unknown) =>
        notYet(String(error)),
      ),
    );
    const update = events.slice(events.findLastIndex(({ kind }) => kind === "declared"));
    const wasReady = order.filter((pod) => {
      const own = events.filter(({ replica }) => replica === pod);
      const released = own.findIndex((event) => event.kind === "releasing" && update.includes(event));
      return own[released - 1]?.kind === "ready";
    });
    if (wasReady.join() !== wasReady.toSorted((a, b) => b - a).join())
      this.misorderedUpdates.push(`version ${this.queueVersion}: ${order.join()}`);
  }

  /** Starts a rolling update of the StatefulSet, unless the last one has yet to reach a pod. */
  async updateQueue(machine: string): Promise<void> {
    if (this.startOrder(this.queueVersion).length < 3) return;
    await this.checkUpdateOrder(machine);
    const command = `kubectl set env statefulset/queue VERSION=${++this.queueVersion}`;
    await waitFor(`${command} succeeds`, async () => {
      const { code, errors } = await this.#withApi(machine, (api) => api.run(command));
      return code === 0 || notYet(errors);
    });
  }

  queueStarts(): readonly { readonly pod: number; readonly version: number; readonly volume: string }[] {
    return [...readFileSync(this.#runsFile, "utf8").matchAll(/^queue-(\d) (\d+) (.*)$/gm)].map(
      ([, pod, version, volume = ""]) => ({ pod: Number(pod), version: Number(version), volume }),
    );
  }

  /** Returns the pods of the StatefulSet in the order in which they first ran a version. */
  startOrder(version: number): readonly number[] {
    return [...new Set(this.queueStarts().flatMap((start) => (start.version === version ? start.pod : [])))];
  }

  /** Returns the due time of each run that the cron job has started, in Unix seconds. */
  dueTimes(): readonly number[] {
    return (readFileSync(this.#runsFile, "utf8").match(/^\d+$/gm) ?? []).map(Number);
  }

  #withApi<T>(machine: string, use: (api: KubernetesApi) => Promise<T>): Promise<T> {
    const api = new KubernetesApi(labOf(this.#fleet).socketOf(machine));
    return use(api).finally(() => api.close());
  }
}
