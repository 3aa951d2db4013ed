/** A lab with a web application and the MariaDB example under GitOps, and with the ingress, notify and Prometheus around them. */
import { join } from "node:path";
import { switchAddress4 } from "../../src/lab/switch.ts";
import { GitRepository } from "../git-repository.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { clients, exampleOf, guide, machineOf, prepareGuide, type } from "./backup-guide.ts";
import type { IngressLab } from "./ingress-lab.ts";
import { exampleImages, prometheusExample, pushExampleImages } from "./example-images.ts";
import { type Fleet, registryHost } from "./fleet.ts";

export const site = "shop.example.org";
const examples = join(import.meta.dir, "../../examples");

/** Like WordPress, the application offers its installer when the database has no tables. */
const page = `read -r _; while read -r line && [ \${#line} -gt 1 ]; do :; done
sql() { ${clients.mariadb} -e "$1"; }
status=200
if ! tables=$(sql 'SHOW TABLES'); then status=503 body=unavailable
elif [ -z "$tables" ]; then body=installer
else body="$(sql 'SELECT count(*) FROM orders') orders" || status=503; fi
printf 'HTTP/1.0 %s -\\r\\nContent-Length: %s\\r\\n\\r\\n%s' $status \${#body} "$body"`;

export function webManifest(hosts: readonly string[]): string {
  return JSON.stringify({
    name: "web",
    image: "shop-mariadb:1",
    replicas: 2,
    init: true,
    command: ["socat", "TCP-LISTEN:8080,fork,reuseaddr", "EXEC:bash /page"],
    ports: [8080],
    hosts,
    probes: { readiness: { tcp: 8080, period: "2s" } },
    files: [
      { path: "/page", content: page },
      { path: "/run/secrets/password", from: "db-password" },
    ],
  });
}

/** The example, changed so that the backup is due every minute and runs only on labelled machines. */
const database = exampleOf("mariadb").replace(
  /^job: .*$/m,
  'job: { schedule: "* * * * *", startWithin: 30s }\nplace: { on: [backups=yes] }',
);

const receiver = `Bun.serve({ hostname: "${switchAddress4}", port: 8080, async fetch(request) {
  require("node:fs").appendFileSync(process.argv[1], (await request.text()) + "\\n");
  return new Response("ok");
} });`;

export class ShopLab {
  readonly internet: IngressLab;
  readonly fleet: Fleet;
  readonly repository: GitRepository;
  /** The machine of the backups and of Prometheus, which no test breaks. */
  here = "n1";
  readonly #hooks: string;
  readonly #servers: Bun.Subprocess[] = [];

  constructor(internet: IngressLab) {
    this.internet = internet;
    this.fleet = internet.fleet;
    this.repository = new GitRepository(join(this.fleet.directory, "shop"));
    this.#hooks = join(this.fleet.directory, "hooks");
  }

  async start(): Promise<void> {
    const { fleet, internet } = this;
    await Bun.write(this.#hooks, "");
    this.#serve(process.execPath, "-e", receiver, this.#hooks);
    this.#serve(
      "git",
      "daemon",
      "--export-all",
      `--listen=${switchAddress4}`,
      `--base-path=${fleet.directory}`,
    );
    const monitoring = Object.entries(exampleImages).filter(([name]) => name.startsWith("prom/"));
    await pushExampleImages(fleet, {
      ...Object.fromEntries(monitoring),
      "git:1": { programs: { git: "git" }, settings: [] },
    });
    await Promise.all([prepareGuide(fleet, "mariadb"), internet.pushProxy(), internet.point(site)]);
    await this.labelForBackups(true);
    await type(fleet, "n1", guide.apply.replace(/^muster apply .*\n/m, ""));
    await this.repository.commit({ "database.yaml": database, "web.yaml": webManifest([site]) });
    const add = (...words: readonly string[]) => fleet.text("n1", "add", ...words, "--timeout", "5m");
    await add("entrance", ...internet.authorityParameters);
    await add(
      "gitops",
      "-n",
      "shop",
      `repository=git://${switchAddress4}/shop`,
      "every=5s",
      `git-image=${registryHost}/git:1`,
    );
    this.here = await machineOf(fleet, "store");
    const [create = "", scale = ""] = guide.create.split("\n");
    await type(fleet, this.here, `${create}\n${scale}`);
    // Each missed run doubles the delay before a recovery is reported, and the default could outlast the test.
    await add("notify", `json=http://${switchAddress4}:8080/`, "patience=2s");
    const prometheus = `place: { on: [node=${this.here}] }\n${await prometheusExample(fleet)}`;
    await fleet.text("n1", "apply", "-f", join(examples, "collector.yaml"));
    await fleet.withInput("n1", prometheus, "apply", "-f", "-", "--wait", "--timeout", "5m");
  }

  async down(): Promise<void> {
    for (const server of this.#servers) server.kill("SIGTERM");
    await Promise.all(this.#servers.map(({ exited }) => exited));
    await this.internet.down();
  }

  async labelForBackups(isAllowed: boolean): Promise<void> {
    for (const machine of this.fleet.machines)
      await this.fleet.text("n1", "node", "label", machine, `backups=${isAllowed ? "yes" : "no"}`);
  }

  /** Returns the site's page, or the empty string for an error. */
  async visit(): Promise<string> {
    return (await this.internet.curlAt(this.here, `https://${site}/`, "--fail")).out;
  }

  /** Returns the labels of the series that a Prometheus query finds. */
  series(query: string): Promise<readonly Readonly<Record<string, string>>[]> {
    const url = `http://localhost:9090/api/v1/query?query=${encodeURIComponent(query)}`;
    return waitFor("Prometheus responds", () =>
      this.fleet.lab("exec", this.here, "--", "curl", "--silent", "--fail", "--max-time", "10", url).then(
        (text) => JSON.parse(text).data.result.map(({ metric }: { metric: object }) => metric),
        (error: unknown) => notYet(String(error)),
      ),
    );
  }

  /** Returns the last webhook item about a deployment. */
  async lastHook(name: string): Promise<{ state: string; headline: string } | undefined> {
    const lines = (await Bun.file(this.#hooks).text()).split("\n").slice(0, -1);
    return lines.flatMap((line) => JSON.parse(line).items).findLast((item) => item.name === name);
  }

  /** Returns a deployment's line of `muster ps`. */
  async status(name: string): Promise<string> {
    const [namespace = "", deployment = ""] = name.split("/");
    const { out } = await this.fleet.on(this.here, "ps", "-n", namespace);
    return out.split("\n").find((line) => new RegExp(`(^| )${deployment} `).test(line)) ?? out;
  }

  #serve(...words: readonly string[]): void {
    const inSwitch = ["nsenter", `--net=/run/netns/muster-${this.fleet.name}-sw`, ...words];
    this.#servers.push(Bun.spawn(inSwitch, { stdio: ["ignore", "ignore", "ignore"] }));
  }
}
