//! Files through which servers pass recorded traffic and labels to a node.
