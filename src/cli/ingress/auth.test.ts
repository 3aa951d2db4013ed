/** The output of `ps` and `inspect` for hosts with `auth`. */
import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";

const node = await createMemoryNode();
afterAll(() => node.close());

const site = { host: "a.test", port: 80 };
const auth = { service: "sso", port: 80 };
const wiki = (hosts: readonly object[]) => ({ name: "wiki", image: "web", application: "docs", hosts });

async function run(command: string, manifest?: object): Promise<string> {
  const { code, out, errors } = await node.muster(command, manifest && JSON.stringify(manifest));
  expect(code, out + errors).toBe(0);
  return out + errors;
}

test.each([
  ["own", "own"],
  ["team", "shared"],
])("a deployment in %s is down while its verifier in %s is missing or stopped", async (own, theirs) => {
  await run(`apply -n muster -f - --wait`, { name: "entrance", image: "web" });
  const service = `${theirs}/sso`;
  await run(`apply -n ${own} -f - --wait`, wiki([{ ...site, auth: { ...auth, service } }]));
  const expectBlocked = async (isBlocked: boolean): Promise<void> => {
    const health = isBlocked ? { severity: "down", blockedBy: service } : { severity: "ok" };
    const rows: unknown = JSON.parse(await run(`ps -n ${own} --json`));
    expect(rows).toContainEqual(
      expect.objectContaining({ name: "wiki", health: expect.objectContaining(health) }),
    );
    const text = await run(`inspect ${own}/wiki`);
    expect(text.includes(`needs ${service}, which `)).toBe(isBlocked);
  };
  await expectBlocked(true);
  await run(`apply -n ${theirs} -f - --wait`, { name: "sso", image: "web", programs: { entrance: [] } });
  await expectBlocked(false);
  await run(`scale ${service} 0 --wait`);
  await expectBlocked(true);
});
