/**
 * The ingress add-on: an unmodified HAProxy and its controller on every node. Documented in
 * docs/guides/ingress.md.
 */
import type { Addon } from "../addon.ts";
import { certificateFault, certificateParameters } from "./certificates/parameters.ts";
import { runController } from "./controller.ts";
import { allocatorEnvironment } from "./haproxy/buffers.ts";
import { argumentsOf, bootstrapConfigOf } from "./haproxy/configuration.ts";
import { proxyParameters } from "./haproxy/settings.ts";
import { listeningFault, listeningOf, listeningParameters, portsOf } from "./listening.ts";

/** The only in-memory directory that the containers of a replica share. */
const directory = "/dev/shm";
const startFile = "/etc/entrance/start.cfg";

export const ingress: Addon = {
  name: "entrance",
  summary: "routes HTTP and HTTPS traffic to deployments on every node, with automatic certificates",
  namespace: "muster",
  namesServer: ({ values, secrets }) =>
    URL.canParse(values["authority"] ?? "") || "resolver" in values || secrets.includes("dns-hook"),
  parameters: [
    ...certificateParameters,
    ...listeningParameters,
    ...proxyParameters,
    {
      name: "image",
      help: "an image that has HAProxy 2.6 or later on its PATH as haproxy",
      // A long-term support branch. docs/internals/testing.md explains how to run the tests with it.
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
      // Containers stop in reverse order, so the controller (`feeder`) keeps updating the proxy until the
      // proxy has finished its last request.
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
          files: [{ path: startFile, content: bootstrapConfigOf(directory) }],
          // Delay the stop signal, which also closes the Unix socket between the TLS passthrough frontend and
          // the HTTP frontend. A client that has just connected still needs that socket, because the client
          // is forwarded only after its TLS ClientHello arrives.
          preStop: { exec: ["sleep", "2"] },
          // SIGTERM would abort all open requests.
          stopSignal: "SIGUSR1",
          ports: portsOf(listening).map((port) => `0.0.0.0:${port}:${port}`),
          probes: { readiness: { tcp: listening.http, period: "1s" } },
        },
      ],
    };
  },
  hint: () =>
    'next: add "hosts: [NAME]" to a manifest or "x-hosts: [NAME]" to a Compose service, and point NAME to the nodes in DNS; muster ingress lists the hosts',
  run: (running) => runController(running, { directory }),
};
