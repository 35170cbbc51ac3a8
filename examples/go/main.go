// This program uses Ebla through the gRPC port of one worker, which routes every call.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	ebla "ebla/v1"
	"google.golang.org/grpc"
)

func main() {
	address := flag.String("worker", "127.0.0.1:7430", "the gRPC address of a worker")
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	worker := must(grpc.DialContext(ctx, *address, grpc.WithInsecure()))
	defer worker.Close()

	must(ebla.NewAdminServiceClient(worker).CreateTable(ctx, &ebla.CreateTableRequest{Name: "towns"}))

	rows := ebla.NewKvServiceClient(worker)
	committed(must(rows.Write(ctx, &ebla.WriteRequest{Table: "towns", Ops: []*ebla.WriteOp{set("ebla", "3500 BC")}})))
	row := must(rows.Get(ctx, &ebla.GetRequest{Table: "towns", Key: []byte("ebla")}))
	fmt.Printf("read: %s\n", row.Value)

	// The transaction writes both rows, unless the first one has changed since the read.
	update := set("ebla", "3000 BC")
	update.Condition = &ebla.WriteOp_IfTs{IfTs: row.Ts}
	parts := []*ebla.CommitPart{{Table: "towns", Ops: []*ebla.WriteOp{update, set("mari", "2900 BC")}}}
	commit := must(ebla.NewTransactionServiceClient(worker).Commit(ctx, &ebla.CommitRequest{Parts: parts}))
	committed(commit.Write)
	fmt.Printf("committed: %d rows\n", len(commit.Write.Results))

	// The first response answers the join. The stream gets the messages that are published after it.
	rooms := ebla.NewRoomServiceClient(worker)
	news := must(rooms.Subscribe(ctx))
	if err := news.Send(&ebla.SubscribeRequest{Id: 1, Join: [][]byte{[]byte("news")}}); err != nil {
		log.Fatal(err)
	}
	if refusal := must(news.Recv()).Answers[0].Error; refusal != nil {
		log.Fatal(refusal)
	}
	must(rooms.Publish(ctx, &ebla.PublishRequest{Room: []byte("news"), Message: []byte("hello")}))
	for {
		for _, message := range must(news.Recv()).Messages {
			fmt.Printf("%s: %s\n", message.Room, message.Message)
			return
		}
	}
}

func set(key, value string) *ebla.WriteOp {
	return &ebla.WriteOp{Op: &ebla.WriteOp_Set{Set: &ebla.SetOp{Key: []byte(key), Value: []byte(value)}}}
}

// A write without an error may still be reverted or undecided.
func committed(write *ebla.WriteResponse) {
	if write.Outcome != ebla.WriteOutcome_WRITE_OUTCOME_COMMITTED {
		log.Fatal("the write has the outcome ", write.Outcome)
	}
}

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}
