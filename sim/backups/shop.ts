/** The application in one simulated fleet: a Compose project with a database, and a manifest with its own volume. */
import type { CliResult } from "../../src/cli/testing/cli-harness.ts";
import type { InProcess } from "./in-process.ts";
import { contentOf, dataOf, type Ledger } from "./ledger.ts";
import type { Mounted, Site } from "./site.ts";

export interface Release {
  readonly service: "db" | "store";
  readonly hasUploads: boolean;
  /** Where the Compose file has `x-muster-copies`. */
  readonly copies: "nowhere" | "service" | "volume";
}

const firstRelease: Release = { service: "db", hasUploads: true, copies: "nowhere" };
const replicated = "x-muster-copies: 2, x-muster-storage: 128Mi";

function composeOf({ service, hasUploads, copies }: Release): string {
  const mounts = `volumes: [data:/data${hasUploads ? ", uploads:/uploads" : ""}]`;
  const volume = `{ ${copies === "volume" ? replicated : ""} }`;
  return [
    "name: shop",
    `services: { ${service}: { image: web, ${mounts}${copies === "service" ? `, ${replicated}` : ""} } }`,
    `volumes: { data: ${volume}, uploads: ${volume} }`,
  ].join("\n");
}

export class Shop {
  readonly site: Site;
  readonly ledger: Ledger;
  readonly process: InProcess;
  release = firstRelease;
  /** The deployment of the manifest. */
  app: "app" | "api" = "app";
  /** The application creates its files as soon as it finds a volume empty. */
  initializes = true;
  /** The add-on's parameters, apart from the repository. */
  readonly retention: string;
  #count = 0;

  constructor(site: Site, ledger: Ledger, process: InProcess, retention: string) {
    this.site = site;
    this.ledger = ledger;
    this.process = process;
    this.retention = retention;
    process.watchers.push(() => {
      for (const volume of this.initializes ? site.mounted() : []) {
        if (volume.read().size > 0) continue;
        void volume.write("data", `${site.name}${++this.#count}`);
        void volume.write("version", "0");
      }
    });
  }

  async apply(change: Partial<Release> = {}): Promise<CliResult> {
    const release = { ...this.release, ...change };
    const result = await this.site.muster("apply -f - --prune --wait --timeout 90s", composeOf(release));
    if (result.code === 0) this.release = release;
    return result;
  }

  applyManifest(name: string, volumes = ["state"]): Promise<CliResult> {
    const mounts = volumes.map((volume) => `${volume}:/${volume}`);
    return this.site.muster(
      "apply -f - --wait --timeout 90s",
      JSON.stringify({ name, image: "web", mounts }),
    );
  }

  addBackups(): Promise<CliResult> {
    return this.site.muster(
      `add backup repository=rest:http://vault/ password=- ${this.retention}`,
      "password",
    );
  }

  /** Gives each mounted volume a new version. */
  async work(): Promise<void> {
    const busy = this.site.mounted().filter((volume) => volume.read().has("data"));
    await this.process.settle(Promise.all(busy.map((one) => one.write("version", String(++this.#count)))));
  }

  volumesOf(deployment: string): readonly Mounted[] {
    return this.site.mounted().filter((one) => one.deployment === deployment);
  }

  contentsOf(deployment: string): ReadonlyMap<string, string> {
    return new Map(this.volumesOf(deployment).map((one) => [one.volume, contentOf(one.read())]));
  }

  /** Confirms the present data of a deployment. */
  async force(deployment: string): Promise<void> {
    if ((await this.site.muster(`volume backup ${deployment} --force`)).code !== 0) return;
    for (const content of this.contentsOf(deployment).values()) this.ledger.choose(this.site.name, content);
  }

  /** Runs a restore or a clone into `target`, and checks the data that its containers then have. */
  async restore(words: string, target: string, id: string): Promise<boolean> {
    const { ledger, site } = this;
    const [before, kept] = [this.contentsOf(target), ledger.kept];
    const asked = ledger.complete.find((one) => one.id.startsWith(id))?.volumes;
    const command = `volume ${words} --backup ${id}`;
    const { code, out } = await site.muster(command);
    await this.process.until(() => this.volumesOf(target).length > 0, 10_000);
    const report = (fault: string): void => void ledger.faults.push(`${site.name}: ${command}: ${fault}`);
    const after = this.contentsOf(target);
    if (code === 0 && after.size === 0) report("the deployment does not run afterwards");
    for (const [volume, content] of after) {
      const old = before.get(volume) ?? "";
      if (code !== 0) {
        if (old !== "" && content !== old) report(`a failure has changed ${old} to ${content}`);
        continue;
      }
      const isRestored = asked ? asked.has(volume) : content !== old;
      const expected = asked ? (isRestored ? contentOf(asked.get(volume)) : old) : content;
      if (expected !== "" && content !== expected) report(`${volume} has ${content} instead of ${expected}`);
      const fault = asked || !isRestored ? undefined : ledger.latestFault(site.name, kept, old, content);
      if (fault !== undefined) report(`${volume} went from ${old} to ${content}, but ${fault}`);
      if (isRestored && target !== "side") ledger.choose(site.name, content);
    }
    const isUnchanged = [...after].every(([volume, content]) => before.get(volume) === content);
    if (code === 0 && isUnchanged && !asked && out.includes("restored")) report("nothing was restored");
    return code === 0;
  }

  /** Returns the IDs of this fleet's backups that have one of the deployment's volumes, newest first. */
  backupsOf(deployment: string, isSameData = false): readonly string[] {
    const contents = this.contentsOf(deployment);
    const fits = ([volume, files]: [string, Map<string, string>]): boolean =>
      contents.has(volume) &&
      files.size > 0 &&
      (!isSameData || dataOf(contentOf(files)) === dataOf(contents.get(volume) ?? ""));
    return this.ledger.complete
      .filter(({ fleet, volumes }) => fleet === this.site.name && [...volumes].some(fits))
      .toSorted((a, b) => b.time.localeCompare(a.time))
      .map(({ id }) => id.slice(0, 8));
  }
}
