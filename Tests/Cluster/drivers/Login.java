import com.mongodb.MongoClient;
import com.mongodb.MongoClientURI;
import java.util.List;
import org.bson.Document;

/** Logs in by the connection string, writes and reads a document, and prints the name of its user. */
public class Login {
    public static void main(String[] arguments) {
        try (var client = new MongoClient(new MongoClientURI(arguments[0]))) {
            var hill = client.getDatabase("hill");
            var stone = new Document();
            hill.getCollection("stones").insertOne(stone);
            if (!stone.equals(hill.getCollection("stones").find(stone).first())) throw new AssertionError();
            var status = (Document) hill.runCommand(new Document("connectionStatus", 1)).get("authInfo");
            System.out.println(((Document) ((List<?>) status.get("authenticatedUsers")).get(0)).get("user"));
        }
    }
}
