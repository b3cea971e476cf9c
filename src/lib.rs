//! The client and the protobuf messages, under the paths that the first release gave them.
//!
//! New programs should depend on `rejoin-client`, which does not build the server.
//!
//! A type alias can be deprecated, but cannot stand for a tuple constructor or in `use Enum::*`. Where programs need those, the
//! old name is a hidden re-export.

/// The ring-aware client: `rejoin_client`, and the former names of its types.
pub mod client {
    pub use rejoin_client::*;

    #[doc(hidden)]
    #[allow(deprecated)]
    pub use self::{token::Token, value::Context, watch::Event};

    pub mod bucket {
        pub use rejoin_client::bucket::*;

        #[deprecated = "use `RequestFuture`"]
        pub type Outcome<T> = RequestFuture<T>;
    }

    pub mod placement {
        pub use rejoin_client::placement::*;

        #[deprecated = "use `RoutingTable`"]
        pub type Placement = RoutingTable;
    }

    pub mod token {
        pub use rejoin_client::token::*;

        #[deprecated = "use `BearerToken`"]
        pub type Token = BearerToken;
    }

    pub mod value {
        #[doc(hidden)]
        pub use rejoin_client::value::OpaqueContext as Context;
        pub use rejoin_client::value::*;
    }

    pub mod watch {
        #[doc(hidden)]
        pub use rejoin_client::watch::WatchEvent as Event;
        pub use rejoin_client::watch::*;
    }
}

/// The protobuf messages and their conversions: `rejoin_wire`, and its former names.
pub mod wire {
    #[doc(hidden)]
    pub use rejoin_wire::unmerge as unmerging;
    pub use rejoin_wire::*;

    pub mod proto {
        pub use rejoin_wire::proto::*;

        /// The renamed messages are aliases here, not the copies in the `.proto` files, so they are what the methods return.
        pub mod v1 {
            pub use rejoin_wire::proto::v1::*;
            #[doc(hidden)]
            pub use rejoin_wire::proto::v1::{
                batch_get_response as batch_get_reply, batch_put_response as batch_put_reply,
            };

            #[deprecated = "use `BatchGetResponse`"]
            pub type BatchGetReply = BatchGetResponse;
            #[deprecated = "use `BatchPutResponse`"]
            pub type BatchPutReply = BatchPutResponse;
            #[deprecated = "use `ReadPluginResponse`"]
            pub type BackupPluginChunk = ReadPluginResponse;
        }
    }
}
