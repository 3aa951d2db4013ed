/**
 * Packet mark bit for the first packet of a connection between replicas. If the bit is set, the lower 16 bits
 * hold the network ID of the sender's Muster namespace. Otherwise they are used by the
 * load balancer and for routing replies.
 */
export const senderMark = 0x4000_0000;

/**
 * Packet mark bit that the sender's node sets, together with `senderMark`, if the receiving deployment
 * explicitly allows the sender. With this bit, the lower 16 bits hold the numeric ID of the receiver's Muster
 * namespace instead of the sender's. The tunnel carries the bit as the VXLAN "policy applied" flag.
 */
export const allowedMark = 0x8_0000;
