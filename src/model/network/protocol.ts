/** The transport protocols of a port. */

export const protocols = ["tcp", "udp"] as const;

export type Protocol = (typeof protocols)[number];
