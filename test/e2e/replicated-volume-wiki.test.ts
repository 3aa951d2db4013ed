/**
 * The unchanged examples/wiki.yaml while machines lose power, with the stand-in images of example-images.ts.
 * The reserved space of the copies costs the host nothing on lossy disks. Only the long run has this test.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { exampleImages, pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";
import {
  canReplicate,
  continuesWithout,
  untilContinued,
  untilCurrent,
  type Roles,
} from "./replicated-lab.ts";

const writePage = `cd /var/lib/postgresql/data; echo "$0" >"$0"; sync "$0" .`;
const readPage = `timeout 5 wget -qO- "http://wiki:change-me@wiki-db:5432/$0"`;

describe.skipIf(!isLong || !canReplicate("the wiki example's failover"))("the wiki example", () => {
  let fleet: Fleet;

  /** Repeats a script in a replica until the script succeeds, and returns its output. */
  const exec = (machine: string, name: string, script: string, page: string): Promise<string> =>
    waitFor(`${name} runs ${script}`, async () => {
      const ran = await fleet.on(machine, "exec", name, "--", "sh", "-ec", script, page);
      return ran.code === 0 ? ran.out : notYet(ran.errors);
    });

  beforeAll(async () => {
    fleet = await Fleet.up("wiki", 3, { flags: ["--lossy-disks"] });
    const images = Object.entries(exampleImages).filter(([name]) => /postgres|wiki/.test(name));
    await pushExampleImages(fleet, Object.fromEntries(images));
    await fleet.text(
      "n1",
      "apply",
      "-f",
      join(import.meta.dir, "../../examples/wiki.yaml"),
      "--wait",
      "--timeout",
      "5m",
    );
  });
  afterAll(async () => fleet?.down());

  /** Checks the pages after a power loss. Returns false if the database had to wait for the machine. */
  async function loseMachine(role: keyof Roles | "third", { primary, secondary }: Roles): Promise<boolean> {
    const third = fleet.machines.find((one) => one !== primary && one !== secondary) ?? "";
    const victim = { primary, secondary, third }[role];
    const survivor = victim === third ? primary : third;
    await fleet.lab("kill", victim);
    await fleet.untilDead(survivor, victim);
    const continues = await continuesWithout(fleet, victim, "wiki-db");
    if (!continues) await fleet.lab("start", victim);
    for (const name of ["wiki-db", "wiki"]) await fleet.untilExactly(survivor, name, 1);
    await exec(survivor, "wiki-db", writePage, `after-${role}`);
    expect(await exec(survivor, "wiki", readPage, role)).toBe(`${role}\n`);
    await waitFor("the wiki serves its published port", async () => {
      const text = await fleet
        .lab("exec", survivor, "--", "curl", "-sSm", "5", "http://localhost:3000/")
        .catch(String);
      return text === "the database wiki\n" || notYet(text);
    });
    if (continues) await fleet.lab("start", victim);
    await fleet.untilAllAlive();
    return continues;
  }

  for (const role of ["third", "secondary", "primary"] as const)
    test(`keeps its pages and serves without the ${role} machine`, async () => {
      await untilCurrent(fleet, "wiki-db");
      await exec("n1", "wiki-db", writePage, role);
      await untilContinued(fleet, (roles) => loseMachine(role, roles), "wiki-db");
    });
});
