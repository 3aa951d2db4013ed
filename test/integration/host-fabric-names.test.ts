/** Tests of DNS queries from replicas to their node through the fabric. */
import { expect, test } from "bun:test";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { decode, encode } from "dns-packet";
import { HostFabric } from "../../src/adapters/fabrics/host/host-fabric.ts";
import { HostNameServer, hostNameServerDefaults } from "../../src/adapters/names/host-name-server.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { responseWith } from "../contract/name-server-suite.ts";
import { makeFabricRig, quiet, run } from "./fabric-rig.ts";
import { canRun, networkPrograms } from "./machine-needs.ts";

if (canRun("host fabric DNS", [...networkPrograms, "getent", "unshare"]))
  test("the name server runs while replicas exist, and sees each replica's own address", async () => {
    const rig = await makeFabricRig();
    const ports = { clock: new SystemClock(), log: quiet };
    const holderPath = join(rig.options.statePath, "questions");
    const names = new HostNameServer(ports, { ...hostNameServerDefaults, holderPath });
    const fabric = new HostFabric({ ...ports, names }, rig.options);
    try {
      const asked: string[] = [];
      await names.start(async ({ packet, from }) => {
        asked.push(from);
        const { id = 0, questions = [] } = decode(Buffer.from(packet));
        const isForIpv4 = questions[0]?.type === "A";
        const none = encode({ type: "response", id, questions });
        return { kind: "answer", packet: isForIpv4 ? responseWith(packet, "10.223.0.7") : none };
      });
      const attach = (index: number) =>
        fabric.attach({ id: `web-${index}`, owner: "web", ipv6: `fd12:3456::${index}`, ports: [] });
      const endpoints = [await attach(1), await attach(2)];
      for (const { networkNamespace, ipv4 } of endpoints)
        for (const server of ["169.254.1.1", "127.0.0.11"]) {
          const lookUp = ["busybox", "nslookup", "-type=a", "web.shop.muster.internal", server];
          expect(await run("nsenter", `--net=${networkNamespace}`, ...lookUp)).toContain("10.223.0.7");
          expect(asked.at(-1)).toBe(ipv4);
        }
      // glibc queries both families at once from one socket, and retries if a packet is lost. The maximum
      // timeout stops it from treating a late response as lost.
      const before = asked.length;
      const file = join(rig.options.statePath, "resolv.conf");
      writeFileSync(file, "nameserver 169.254.1.1\noptions timeout:30\n");
      const script = `mount --bind ${file} /etc/resolv.conf && seq 100 | xargs -P 8 -I{} getent ahosts {}.web`;
      await Promise.all(
        endpoints.map(({ networkNamespace }) =>
          run("nsenter", `--net=${networkNamespace}`, "unshare", "--mount", "sh", "-c", script),
        ),
      );
      expect(asked.length - before).toBe(2 * 100 * endpoints.length);
      for (const { id } of endpoints) await fabric.detach(id);
      expect(existsSync(holderPath)).toBe(false);
      expect(await run("ip", "-brief", "link")).not.toContain("mstr");
      // The name server also works after the fabric's namespace is recreated.
      const { networkNamespace } = await attach(3);
      const lookUp = ["busybox", "nslookup", "-type=a", "web.shop.muster.internal", "169.254.1.1"];
      expect(await run("nsenter", `--net=${networkNamespace}`, ...lookUp)).toContain("10.223.0.7");
      await fabric.detach("web-3");
    } finally {
      await names.close();
      await fabric.close();
      await rig.dispose();
    }
  });
