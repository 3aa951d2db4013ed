/** Tests of the host name server's upstream forwarding and cleanup. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { decode } from "dns-packet";
import { addressIn, responseWith, hostResolverAddress, queryFor } from "../contract/name-server-suite.ts";
import { waitFor } from "../wait-for.ts";
import { longTimeoutMs } from "../contract/long-timeout.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";
import { makeNameServerRig, type Resolver } from "./name-server-rig.ts";

const codes = { failed: 2, noSuchName: 3, refused: 5 } as const;
const cut = 1 << 9;

if (canRun("the host's name server", networkPrograms))
  describe("the host's name server", () => {
    let rig: Awaited<ReturnType<typeof makeNameServerRig>>;
    let server: ReturnType<typeof rig.open>;
    beforeEach(async () => {
      rig = await makeNameServerRig();
      server = rig.open();
      await server.start(async () => ({ kind: "outside" }));
    });
    afterEach(() => rig.dispose());

    const ask = async (isStream = false) => rig.query(queryFor("example.com"), isStream, longTimeoutMs);
    const codeOf = (answer: Uint8Array | undefined) => (answer?.[3] ?? 0) & 15;

    test("fails over to the next resolver, and returns to the first once it responds", async () => {
      const asked: string[] = [];
      const resolver =
        (address: string, answer: Resolver): Resolver =>
        (packet, isStream) => {
          asked.push(address);
          return answer(packet, isStream);
        };
      await rig.resolve(
        "127.0.0.2",
        resolver("refuses", (packet) => responseWith(packet, "0.0.0.0", codes.refused)),
      );
      await rig.resolve(
        "127.0.0.3",
        resolver("silent", () => undefined),
      );
      // The first address has no listener.
      rig.name("127.0.0.4", "127.0.0.2", "127.0.0.1");
      expect(addressIn(await ask())).toBe(hostResolverAddress);
      expect(asked).toEqual(["refuses"]);
      rig.name("127.0.0.3", "127.0.0.1");
      await waitFor("the change is noticed", async () => {
        await ask();
        return asked.includes("silent") ? true : undefined;
      });
      // The unresponsive resolver is tried last for a while.
      const before = asked.length;
      expect(addressIn(await ask())).toBe(hostResolverAddress);
      expect(asked.length).toBe(before);
    });

    test("returns SERVFAIL when no resolver responds, and passes on NXDOMAIN", async () => {
      rig.name("127.0.0.4");
      expect(codeOf(await ask())).toBe(codes.failed);
      await rig.resolve("127.0.0.2", (packet) => responseWith(packet, "0.0.0.0", codes.noSuchName));
      rig.name("127.0.0.2", "127.0.0.1");
      await waitFor("NXDOMAIN is passed on", async () =>
        codeOf(await ask()) === codes.noSuchName ? true : undefined,
      );
    });

    test("queries IPv6-only resolvers", async () => {
      await rig.resolve("::1", (packet, isStream) =>
        responseWith(packet, isStream ? "192.0.2.8" : "192.0.2.9", isStream ? 0 : cut),
      );
      rig.name("::1");
      expect(addressIn(await ask())).toBe("192.0.2.9");
      expect(addressIn(await ask(true))).toBe("192.0.2.8");
    });

    test("does not forward to itself", async () => {
      rig.name("169.254.1.1");
      expect(codeOf(await ask())).toBe(codes.failed);
    });

    test("retries a truncated response over TCP if the client uses TCP", async () => {
      await rig.resolve("127.0.0.2", (packet, isStream) =>
        responseWith(packet, isStream ? "192.0.2.8" : "192.0.2.9", isStream ? 0 : cut),
      );
      rig.name("127.0.0.2");
      const byDatagram = await ask();
      expect(addressIn(byDatagram)).toBe("192.0.2.9");
      expect(decode(Buffer.from(byDatagram ?? [])).flag_tc).toBe(true);
      expect(addressIn(await ask(true))).toBe("192.0.2.8");
    });

    test("matches each of many concurrent queries to its response", async () => {
      const names = Array.from({ length: 200 }, (_, index) => `host-${index}.example.com`);
      const answers = await Promise.all(names.map((name) => rig.query(queryFor(name), false, longTimeoutMs)));
      const answered = answers.map((answer) => decode(Buffer.from(answer ?? [])).questions?.[0]?.name);
      expect(answered).toEqual(names);
    });

    test("leaves no process behind after leave", async () => {
      const [pid = ""] = readFileSync(rig.holderPath, "utf8").split(" ");
      expect(existsSync(`/proc/${pid}`)).toBe(true);
      await server.leave();
      await waitFor("the process has exited", async () => (existsSync(`/proc/${pid}`) ? undefined : true));
      expect(existsSync(rig.holderPath)).toBe(false);
    });
  });
