/**
 * Packet mark bit for the first packet of a connection between replicas. If it is set, the lower 16 bits hold
 * the number of the sender's namespace. Otherwise those bits are used by the load balancer and for routing
 * replies.
 */
export const senderMark = 0x4000_0000;

/**
 * Packet mark bit that the sender's node sets, together with `senderMark`, if the receiving deployment
 * explicitly allows the sender. The lower 16 bits then hold the number of the receiver's namespace instead of
 * the sender's. The tunnel carries this bit as the VXLAN "policy applied" flag.
 */
export const allowedMark = 0x8_0000;
