/**
 * The notify add-on, which sends batched webhook notifications about the fleet's problems. Documented in
 * docs/guides/notify.md.
 */
import { namespacesIn, namespacesParameter, type Parameter, type Addon, type Values } from "../addon.ts";
import { notify as run, type Settings } from "./run.ts";
import { services, urlFault, type Service } from "./services.ts";

const urlHelp: Readonly<Record<Service, string>> = {
  slack: "Slack incoming webhook URL",
  discord: "Discord webhook URL",
  mattermost: "Mattermost incoming webhook URL",
  ntfy: "ntfy topic URL",
  gotify: "Gotify server URL",
  json: "URL that receives the messages as JSON",
};

const unitMs: Readonly<Record<string, number>> = { s: 1_000, m: 60_000 };

function parseDurationMs(text = ""): number {
  const [, count, unit = ""] = /^(\d{1,4})([sm])$/i.exec(text.trim()) ?? [];
  return Number(count) * (unitMs[unit.toLowerCase()] ?? NaN);
}

function durationParameter(name: string, help: string, defaultValue: string): Parameter {
  const fault = (text: string) =>
    parseDurationMs(text) >= 1_000 && parseDurationMs(text) <= 3_600_000
      ? undefined
      : "expected a duration from 1s to 60m, such as 30s";
  return { name, help, default: defaultValue, fault };
}

function tokenParameter(service: Service, help: string): Parameter {
  const fault = (text: string) =>
    /^[!-~]+$/.test(text.trim()) ? undefined : "expected only the token: ASCII characters without spaces";
  return { name: `${service}-token`, help, secret: true, fault };
}

function settingsOf(values: Values): Settings {
  return {
    receivers: services.flatMap((service) => {
      const url = values[service]?.trim();
      return url === undefined ? [] : { service, url, token: values[`${service}-token`]?.trim() };
    }),
    namespaces: namespacesIn(values),
    gatherMs: parseDurationMs(values["gather"]),
    patienceMs: parseDurationMs(values["patience"]),
  };
}

export const notify: Addon = {
  name: "notify",
  summary: "reports dead nodes and unhealthy deployments to a chat, ntfy, Gotify or any webhook",
  namespace: "muster",
  namesServer: () => true,
  parameters: [
    ...services.map((name): Parameter => ({
      name,
      help: urlHelp[name],
      secret: true,
      fault: (text) => urlFault(name, text),
    })),
    tokenParameter("ntfy", "ntfy access token"),
    tokenParameter("gotify", "Gotify application token"),
    tokenParameter("json", "bearer token for the json URL"),
    namespacesParameter,
    durationParameter("gather", "how long to wait for more changes to batch into one message", "10s"),
    durationParameter("patience", "how long a problem or a recovery must last before it is reported", "30s"),
  ],
  fault({ secrets }) {
    const service = services.find((one) => secrets.includes(`${one}-token`) && !secrets.includes(one));
    if (service !== undefined) return `${service}-token is set without a URL: also set ${service}=URL`;
    return secrets.length > 0
      ? undefined
      : `no receiver is configured: set a URL in one of ${services.join(", ")}`;
  },
  // The deployment is not `exclusive`, because an exclusive replica stops when quorum is lost, and
  // notifications matter most during such an outage. Updates are stop-first, because two replicas would send
  // everything twice.
  manifest: (_declaring, container) => ({ ...container, api: "read", update: { order: "stop-first" } }),
  hint: ({ self }) =>
    `Each new receiver gets a test message now. If none arrives, see muster logs ${self.namespace}/${self.name}.`,
  run: (running) => run(running, settingsOf(running.values)),
};
