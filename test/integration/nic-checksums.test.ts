/**
 * Tests of broken NIC checksum offload. An nftables rule on the path simulates it by corrupting checksums.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { ChecksumOffload } from "../../src/adapters/fabrics/host/kernel/checksum-offload.ts";
import type { Clock } from "../../src/ports/clock.ts";
import { enterFreshNetwork, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { NetworkParties } from "./network-parties.ts";
import { shortTimerClock } from "./short-timer-clock.ts";

const runsHere = canRun("NIC checksums", networkPrograms);

const tunnel = (own: number, peer: number): readonly string[] => [
  `link add vx0 type vxlan id 77 local fd99::${own} remote fd99::${peer} dstport 4789 udp6zerocsumrx udp6zerocsumtx`,
  `addr add fd12:3456::${own}/64 dev vx0 nodad`,
  "link set vx0 up",
];

describe.if(runsHere)("NIC checksum offload", () => {
  let leave: () => void;
  let parties: NetworkParties;
  let outside: string;
  let checksums: ChecksumOffload;
  /** Actions to run before the pause after a datagram ends, by pause number. */
  let atPause: ReadonlyMap<number, () => Promise<unknown>>;

  beforeEach(async () => {
    leave = await enterFreshNetwork();
    parties = new NetworkParties();
    outside = await parties.addNeighbour();
    for (const line of tunnel(1, 2)) await run("ip", ...line.split(" "));
    for (const line of tunnel(2, 1)) await run("nsenter", `--net=${outside}`, "ip", ...line.split(" "));
    atPause = new Map();
    let pauses = 0;
    const system = shortTimerClock(200);
    const clock: Clock = {
      now: () => system.now(),
      wallMs: () => system.wallMs(),
      at: (when, callback) => {
        const happens = atPause.get((pauses += 1));
        return system.at(when, happens === undefined ? callback : () => void happens().then(callback));
      },
    };
    checksums = new ChecksumOffload({ clock, within: (open) => open() });
    // A veth pair neither computes nor verifies checksums unless offload is disabled on the sender's end.
    checksums.disableFor("up0");
  });
  afterEach(async () => {
    checksums.close();
    await parties.dispose();
    leave();
  });

  /** Corrupts the checksum of tunnelled datagrams of this length. */
  const damage = async (bytes: number): Promise<void> => {
    const [length, sum] = [74, 76].map((offset) => `@th,${offset * 8},16`);
    const rule = `udp dport 4789 ${length} ${8 + bytes} ${sum} set 0x1234`;
    const chain = `chain c { type filter hook ingress device eth0 priority 0; ${rule}; }`;
    await run("nsenter", `--net=${outside}`, "nft", `table netdev card { ${chain}; }`);
  };

  test("a path that starts working during the check is not reported as corruption", async () => {
    await damage("card".length);
    atPause = new Map([[3, () => run("nsenter", `--net=${outside}`, "nft", "delete table netdev card")]]);
    expect(await checksums.isCorrupting("fd12:3456::2")).toBe(false);
  });

  test("corruption is distinguished from a blocked path, and one setting disables offload", async () => {
    expect(await checksums.isCorrupting("fd12:3456::2")).toBe(false);
    await damage("card".length);
    expect(await checksums.isCorrupting("fd12:3456::2")).toBe(true);
    expect(await checksums.isCorrupting("fd12:3456::9")).toBeUndefined();
    expect(checksums.isDisabledFor("vx0")).toBe(false);
    checksums.disableFor("vx0");
    expect(checksums.isDisabledFor("vx0")).toBe(true);
    expect(() => checksums.disableFor("vx9")).toThrow("ENODEV");
  });
});
