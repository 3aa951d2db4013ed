/** Runs examples/mediawiki in a lab, with the commands of its README. */
import { appendFile, cp } from "node:fs/promises";
import { dirname, join } from "node:path";
import { binaryPath, mustRun } from "../binary.ts";
import type { Fleet } from "../fleet.ts";
import type { IngressLab } from "../ingress-lab.ts";
import { installDebianBuilder } from "./builder.ts";
import type { Site } from "./client.ts";

export const site: Site = {
  host: "wiki.example.org",
  address: "10.99.1.100",
  adminPassword: "only for this lab",
};

const composeFile = join(import.meta.dir, "../../../examples/mediawiki/compose.yaml");

/** Applies the example, and waits until it runs. */
export async function applyWiki(fleet: Fleet, wikiName: string, ...flags: readonly string[]): Promise<void> {
  await mustRun(
    [binaryPath, "apply", "-f", composeFile, "--wait", "--timeout=10m", ...flags],
    environmentOf(fleet, "n1", wikiName),
  );
}

/** Gives a restored fleet its images. They differ from the lost ones, like those of any build without the old cache. */
export async function rebuildWiki(fleet: Fleet, machine: string): Promise<string> {
  const copy = join(fleet.directory, "mediawiki");
  await cp(dirname(composeFile), copy, { recursive: true });
  for (const script of ["database.sh", "worker.sh"]) await appendFile(join(copy, script), "\n");
  return mustRun(
    [binaryPath, "apply", "-f", join(copy, "compose.yaml"), "--build", "--builder=buildah"],
    environmentOf(fleet, machine, "First name"),
  );
}

function environmentOf(fleet: Fleet, machine: string, wikiName: string): Record<string, string> {
  return {
    ...fleet.environment(machine),
    PATH: `${join(fleet.directory, "bin")}:${process.env["PATH"]}`,
    WIKI_HOST: site.host,
    WIKI_NAME: wikiName,
    ADMIN_PASSWORD: site.adminPassword,
    DB_PASSWORD: "the lab's database",
    SECRET_KEY: "0".repeat(64),
    DB_STORAGE: "256Mi",
    UPLOADS_STORAGE: "192Mi",
  };
}

/** Installs the ingress, the floating IP and the example, and waits for the certificate. */
export async function installWiki(internet: IngressLab, machines = internet.fleet.machines): Promise<void> {
  const { fleet } = internet;
  await Promise.all([internet.pushProxy(), installDebianBuilder(join(fleet.directory, "bin"))]);
  await internet.point(site.host, machines);
  await fleet.text("n1", "add", "ingress", ...internet.authorityParameters);
  await fleet.text("n1", "add", "floating-ip", `address=${site.address}`);
  await applyWiki(fleet, "First name", "--build", "--builder=buildah");
  await internet.untilServed(site.host, machines);
}
