import { connect } from "node:net";
import { makeFabricRig, run } from "../integration/fabric-rig.ts";
import { canRun, networkPrograms } from "../integration/machine-needs.ts";
import { runHoldsSuite } from "./holds-suite.ts";

/** A connection from the host counts as a client if its source differs from that of the probes. */
const localAddress = "fd99::1";

if (canRun("holds contract: host", networkPrograms))
  runHoldsSuite("host", async () => {
    const rig = await makeFabricRig();
    await run("ip", "address", "add", localAddress, "dev", "lo", "nodad");
    const sockets = new DisposableStack();
    let { fabric } = rig;
    return {
      fabric,
      reopen: () => (fabric = rig.open()),
      connect: ({ ipv6, networkNamespace }, onDelivered) => {
        const { namespaces } = fabric.managed.kernel();
        const server = namespaces.within(networkNamespace, () =>
          Bun.listen({ hostname: "::", port: 0, socket: { data() {}, error() {} } }),
        );
        const client = connect({ host: ipv6, port: server.port, localAddress }, onDelivered);
        client.on("error", () => {});
        sockets.defer(() => server.stop(true));
        sockets.defer(() => void client.destroy());
        return () => void client.destroy();
      },
      dispose: async () => {
        sockets.dispose();
        await rig.dispose();
      },
    };
  });
