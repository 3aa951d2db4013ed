import { MemoryOverlay, MemoryRoutes } from "../../src/adapters/fabrics/memory-overlay.ts";
import { runOverlaySuite } from "./overlay-suite.ts";

runOverlaySuite("memory", async () => {
  const routes = new MemoryRoutes();
  return {
    overlay: new MemoryOverlay({ routes }),
    reopen: async () => new MemoryOverlay({ routes }),
    routedAddresses: async () =>
      [...routes.services.values()]
        .filter(({ replicas }) => replicas.length > 0)
        .map(({ ipv4 }) => ipv4)
        .toSorted(),
    waitingAddresses: async () =>
      [...routes.services.values(), ...routes.aliases.values()]
        .flatMap(({ ipv4, clientsWait }) => (clientsWait ? ipv4 : []))
        .toSorted(),
    mappedPorts: async () =>
      [...routes.aliases.values()]
        .flatMap(({ ipv4, ports }) =>
          ports.flatMap(({ port, protocol, backends }) =>
            backends.map(({ target }) => `${ipv4} ${protocol} ${port} ${target}`),
          ),
        )
        .toSorted(),
    dispose: async () => {},
  };
});
