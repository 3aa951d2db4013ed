/** HTTPS for the fleet: a stock HAProxy on every machine, and its feeder. docs/guides/ingress.md is its manual. */
import type { Shipped } from "../shipped.ts";
import { certificateFault, certificateParameters } from "./certificates/parameters.ts";
import { feed } from "./feeder.ts";
import { allocatorEnvironment } from "./haproxy/buffers.ts";
import { argumentsOf, startOf } from "./haproxy/configuration.ts";
import { proxyParameters } from "./haproxy/settings.ts";
import { listeningFault, listeningOf, listeningParameters, portsOf } from "./listening.ts";

/** The one directory in memory that the containers of a replica share. */
const directory = "/dev/shm";
const startFile = "/etc/entrance/start.cfg";

export const entrance: Shipped = {
  name: "entrance",
  summary: "answers for the hosts of deployments on every machine, by HTTPS with certificates that renew",
  namespace: "muster",
  parameters: [
    ...certificateParameters,
    ...listeningParameters,
    ...proxyParameters,
    {
      name: "image",
      help: "an image with HAProxy 2.6 or later as haproxy on its PATH",
      // A long-term branch. docs/internals/testing.md says how to run the tests with it.
      default: "haproxy:3.4",
    },
  ],
  fault: (declaring) => certificateFault(declaring) ?? listeningFault(listeningOf(declaring.values)),
  manifest({ values }, container) {
    const listening = listeningOf(values);
    const { user, readOnlyRoot, capabilities } = container;
    return {
      api: "read",
      private: true,
      place: { everywhere: true, priority: "high" },
      stopTimeout: "30s",
      // Containers stop in the reverse order, so the proxy is fed until its last request has ended.
      containers: [
        { name: "feeder", ...container },
        {
          name: "proxy",
          image: values["image"],
          entrypoint: ["haproxy"],
          command: argumentsOf(directory, startFile),
          env: allocatorEnvironment,
          workingDir: "/",
          user,
          readOnlyRoot,
          capabilities,
          files: [{ path: startFile, content: startOf(directory) }],
          // The signal closes the inner socket too, which the last visitors reach only after their TLS greeting.
          preStop: { exec: ["sleep", "2"] },
          // SIGTERM cuts every open request.
          stopSignal: "SIGUSR1",
          ports: portsOf(listening).map((port) => `${port}:${port}`),
          probes: { readiness: { tcp: listening.http, period: "1s" } },
        },
      ],
    };
  },
  hint: () =>
    "Give a deployment hosts: [shop.example.org], and lead that name to the machines. muster entrance lists the names.",
  run: (running) => feed(running, { directory }),
};
