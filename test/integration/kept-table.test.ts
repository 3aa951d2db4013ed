/** Tests that a managed nftables table is fully restored whenever another program flushes it. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { NetlinkSocket } from "../../src/linux/network/netlink.ts";
import { openNetworkCalls } from "../../src/linux/network/network-syscalls.ts";
import { repairEach } from "../../src/adapters/fabrics/host/repair-steps.ts";
import { replaceRulesScript, runNft } from "../../src/adapters/fabrics/host/nft-table.ts";
import { ManagedTable } from "../../src/adapters/fabrics/host/services/managed-table.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

const text = replaceRulesScript(
  "kept",
  ["chain gate { ip saddr @members accept; }"],
  ["set TABLE members { type ipv4_addr; }"],
);
const member = (key: string) => [{ set: "members", key, value: "" }];
const listed = (): Promise<string> => run("nft", "list", "ruleset");

describe.if(canRun("managed nftables tables", networkPrograms))("a managed table", () => {
  let table: ManagedTable;
  let leave: () => void;
  /** Commands that another program runs right after each upcoming write of the table. */
  let afterwards: string[];

  beforeEach(async () => {
    const leaveNetwork = await enterFreshNetwork();
    const libc = openNetworkCalls();
    afterwards = [];
    const side = {
      runNft: async (script: string) => {
        await runNft(script);
        for (const damage of afterwards.splice(0, 1)) await runNft(damage);
      },
      openNetlink: (family: number) => new NetlinkSocket(libc, family),
    };
    table = new ManagedTable(side, { table: "kept", sets: ["members"] });
    leave = () => {
      table.close();
      libc.close();
      leaveNetwork();
    };
    await table.write(text);
    await table.change("let in", member("0a000001"));
  });
  afterEach(() => leave());

  test.each(["flush ruleset", "flush table inet kept"])(
    "is fully restored after a second `%s` during its repair",
    async (damage) => {
      const whole = await listed();
      await runNft("flush ruleset");
      afterwards = [damage];
      expect(await table.repair()).toEqual(["rules of table kept", "1 elements of table kept"]);
      expect(await listed()).toBe(whole);
      expect(await table.repair()).toEqual([]);
    },
  );

  test("applies a change that failed earlier once it can be written", async () => {
    await runNft("flush ruleset");
    afterwards = Array.from({ length: 3 }, () => "flush ruleset");
    await expect(table.change("let in", member("0a000002"))).rejects.toThrow(
      "cannot write the nftables table kept: another process keeps deleting the table",
    );
    await table.repair();
    expect(await listed()).toMatch(/10\.0\.0\.1, 10\.0\.0\.2[^]*ip saddr @members accept/);
  });

  test("is repaired even if an earlier repair step fails", async () => {
    await runNft("flush set inet kept members");
    const parts = [() => Promise.reject(new Error("no such luck")), () => table.repair()];
    const failure = await repairEach([() => repairEach(parts)]).catch((error: unknown) => error);
    expect(failure).toMatchObject({ message: "no such luck", repairs: ["1 elements of table kept"] });
  });
});
